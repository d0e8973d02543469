// Package profile stores the command line's settings for each gateway: its address, CA certificate and tokens. Settings are in a YAML file.
// Tokens are in the operating system's keyring or, if there is none, in files that only their owner can read. These environment variables
// override the profile:
//
//	SALLYPORT_ADDR        address of a node, such as https://127.0.0.1:8443
//	SALLYPORT_TOKEN       gateway or admin token
//	SALLYPORT_CACERT      path of a PEM file with the CA certificate
//	SALLYPORT_CONFIG_DIR  where the profile is kept
package profile

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	fileName = "profiles.yaml"

	// format is the version of the profile file. Unnumbered files are format 1, which has one gateway token per node.
	format = 2

	maxFile         = 1 << 20
	maxToken        = 16 << 10
	ownerOnly       = fs.FileMode(0o077) // mode bits forbidden on a file with a secret
	ownerWritesOnly = fs.FileMode(0o022) // mode bits forbidden on a file that decides which CA or address is trusted
)

// Profile is a loaded profile. Its Save methods write changes to disk.
type Profile struct {
	dir    string
	getenv func(string) string
	ring   keyring
	file   settings

	agent, path string // select which gateway token Resolve returns; set by As
}

// settings is the content of the profile file.
type settings struct {
	Format int                    `yaml:"format,omitempty"`
	Addr   string                 `yaml:"addr,omitempty"`
	Nodes  map[string]nodeSetting `yaml:"nodes,omitempty"` // keyed by origin (scheme, host and port)
}

type nodeSetting struct {
	CA        string                      `yaml:"ca,omitempty"`        // path of a PEM file, relative to the profile
	Tokens    map[crypto.TokenKind]string `yaml:"tokens,omitempty"`    // where each kind of token is stored: keyring or file
	Endpoints map[string]endpoint         `yaml:"endpoints,omitempty"` // keyed by the path of the MCP URL
}

// Access holds the address, CA and token for calling a node.
type Access struct {
	Address string         // the node's address as it was given or configured, possibly with a path
	Origin  string         // the scheme, host and port of Address
	RootCAs *x509.CertPool // nil means the system roots
	CAFile  string         // the file that RootCAs was read from; empty if RootCAs is nil
	Token   crypto.Secret  // empty if none is known
	// ServerName is the name to verify in the node's certificate. Empty means the host of Origin.
	ServerName string
}

// Load reads the profile. If the file does not exist, the profile is empty.
func Load() (Profile, error) {
	dir := os.Getenv("SALLYPORT_CONFIG_DIR")
	if dir == "" {
		base, err := os.UserConfigDir()
		if home := os.Getenv("USERPROFILE"); err != nil && runtime.GOOS == "windows" && home != "" {
			base, err = filepath.Join(home, "AppData", "Roaming"), nil // some MCP clients start their servers without APPDATA
		}
		if err != nil {
			return Profile{}, fmt.Errorf("find the directory of the profile: %w; set SALLYPORT_CONFIG_DIR", err)
		}
		dir = filepath.Join(base, "sallyport")
	}
	return load(dir, os.Getenv, osKeyring{})
}

func load(dir string, getenv func(string) string, ring keyring) (Profile, error) {
	p := Profile{dir: dir, getenv: getenv, ring: ring}
	file, err := p.read()
	if err != nil {
		return Profile{}, err
	}
	p.file = file
	return p, nil
}

// Resolve returns the address, CA and token for calling the node at address, which may have a path. An empty address means SALLYPORT_ADDR
// or the profile's default. SALLYPORT_TOKEN and SALLYPORT_CACERT override the stored values. kind selects a gateway token or an admin
// token; they are not interchangeable.
func (p Profile) Resolve(address string, kind crypto.TokenKind) (Access, error) {
	access, err := p.Locate(address)
	if err != nil {
		return Access{}, err
	}
	access.Token, err = p.token(access.Origin, access.Address, kind)
	if err != nil {
		return Access{}, err
	}
	return access, nil
}

// Locate returns the address and CA for calling a node, like Resolve, but does not look for a token.
func (p Profile) Locate(address string) (Access, error) {
	for _, other := range []string{p.getenv("SALLYPORT_ADDR"), p.file.Addr} {
		address = cmp.Or(address, other)
	}
	if address == "" {
		return Access{}, errors.New("no node is known: give its address, or set SALLYPORT_ADDR, for example to https://127.0.0.1:8443")
	}
	origin, err := Origin(address)
	if err != nil {
		return Access{}, err
	}
	roots, file, err := p.roots(origin)
	if err != nil {
		return Access{}, err
	}
	return Access{Address: address, Origin: origin, RootCAs: roots, CAFile: file}, nil
}

// Addr returns the default address, or "".
func (p Profile) Addr() string { return p.file.Addr }

// SaveAddr sets the default address.
func (p *Profile) SaveAddr(address string) error {
	if _, err := Origin(address); err != nil {
		return err
	}
	return p.change(func(s *settings) { s.Addr = address })
}

// SaveCA stores the CA certificates for the node at origin. They replace the system roots for that node.
func (p *Profile) SaveCA(origin string, pem []byte) error {
	origin, err := Origin(origin)
	if err != nil {
		return err
	}
	if !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return fmt.Errorf("save the CA certificate for %s: there is no PEM certificate in it", origin)
	}
	name := filepath.Join("ca", fileStem(origin)+".pem")
	if err := p.write(name, pem); err != nil {
		return fmt.Errorf("save the CA certificate for %s: %w", origin, err)
	}
	return p.changeNode(origin, func(n *nodeSetting) { n.CA = name })
}

// roots returns the CA pool for origin and the file that it was read from. A nil pool means the system roots.
func (p Profile) roots(origin string) (pool *x509.CertPool, path string, err error) {
	path, hint := p.getenv("SALLYPORT_CACERT"), "SALLYPORT_CACERT must name a PEM file, such as ca.pem in the data directory of the node"
	if inHome, ok := strings.CutPrefix(path, "~/"); ok { // editors set the variable without a shell
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, "", fmt.Errorf("find %s: %w; give SALLYPORT_CACERT the full path", path, err)
		}
		path = filepath.Join(home, inHome)
	}
	forbidden := fs.FileMode(0)
	if path == "" {
		path, hint = p.file.Nodes[origin].CA, "save the certificate again"
		forbidden = ownerWritesOnly
		if path == "" {
			return nil, "", nil
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(p.dir, path)
		}
	}
	pem, err := readFile(path, maxFile, forbidden)
	if err != nil {
		return nil, "", fmt.Errorf("read the CA certificate for %s: %w; %s", origin, err, hint)
	}
	pool = x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, "", fmt.Errorf("read the CA certificate for %s: there is no PEM certificate in %s; %s", origin, path, hint)
	}
	return pool, path, nil
}

func (p Profile) read() (settings, error) {
	path := filepath.Join(p.dir, fileName)
	content, err := readFile(path, maxFile, ownerWritesOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return settings{}, nil
	}
	if err != nil {
		return settings{}, fmt.Errorf("read the profile: %w", err)
	}
	var s settings
	if len(bytes.TrimSpace(content)) == 0 {
		return s, nil
	}
	var written struct{ Format int }
	if err := yaml.Unmarshal(content, &written); err == nil && written.Format > format {
		return settings{}, fmt.Errorf(
			"read the profile %s: a newer version of sallyport has written it (format %d): upgrade sallyport", path, written.Format,
		)
	}
	if err := yaml.UnmarshalWithOptions(content, &s, yaml.Strict()); err != nil {
		return settings{}, fmt.Errorf("read the profile %s: %w", path, err)
	}
	// Normalize the addresses, which may have been edited by hand, because lookups use origins.
	nodes := make(map[string]nodeSetting, len(s.Nodes))
	for address, node := range s.Nodes {
		origin, err := Origin(address)
		if err != nil {
			return settings{}, fmt.Errorf("read the profile %s: %w", path, err)
		}
		nodes[origin] = node.upgraded()
	}
	s.Nodes = nodes
	return s, nil
}

// change rereads the file, applies edit and writes it back. Another process may have changed the file since Load.
func (p *Profile) change(edit func(*settings)) error {
	s, err := p.read()
	if err != nil {
		return err
	}
	edit(&s)
	s.Format = format
	content, err := yaml.Marshal(s)
	if err == nil {
		err = p.write(fileName, content)
	}
	if err != nil {
		return fmt.Errorf("write the profile: %w", err)
	}
	p.file = s
	return nil
}

func (p *Profile) changeNode(origin string, edit func(*nodeSetting)) error {
	return p.change(func(s *settings) {
		node := s.Nodes[origin]
		edit(&node)
		if s.Nodes == nil {
			s.Nodes = map[string]nodeSetting{} // there was no file
		}
		s.Nodes[origin] = node
	})
}

// fileStem encodes an origin as a unique file name without colons, which Windows forbids.
func fileStem(origin string) string {
	scheme, rest, _ := strings.Cut(origin, "://")
	var stem strings.Builder
	stem.WriteString(scheme + "_")
	for _, b := range []byte(rest) {
		if ('a' <= b && b <= 'z') || ('0' <= b && b <= '9') || b == '.' || b == '-' {
			stem.WriteByte(b)
		} else {
			fmt.Fprintf(&stem, "_%02x", b)
		}
	}
	return stem.String()
}
