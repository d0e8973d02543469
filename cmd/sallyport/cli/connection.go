package cli

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/server"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Files that a node writes to its data directory so that local commands can find it.
const (
	addressFile    = "node.addr"   // the advertised MCP address
	listenFile     = "listen.addr" // the MCP address on this machine
	adminFile      = "admin.addr"  // the address of the admin API
	caCertFile     = "ca.pem"
	certFile       = "tls-cert" // holds the path of the --tls-cert file
	adminTokenFile = "admin.token"
)

// maxTokenFile limits a file that holds a token, an address or a certificate, in bytes.
const maxTokenFile = 64 << 10

// connection holds the flags that tell a command which node to call and with which token.
type connection struct {
	addr      string
	dataDir   string
	tokenFile string
	exactNode bool // the command targets one specific node, not its cluster

	// agent and path (of the MCP URL) select one of the saved gateway tokens. path applies only if the address has no path.
	agent, path string
}

// flags adds --addr, --data-dir and --token-file to a command.
func (n *connection) flags(c *cobra.Command) *connection {
	c.Flags().StringVar(&n.addr, "addr", "", "address of the node (default: SALLYPORT_ADDR, or the profile's)")
	c.Flags().StringVar(
		&n.dataDir, "data-dir", "", "connect through the socket in this local data directory; voting nodes then require no admin token",
	)
	c.Flags().StringVar(&n.tokenFile, "token-file", "", "file that holds the token (default: SALLYPORT_TOKEN, or the profile's)")
	return n
}

// resolve returns the node's address and a token of the given kind. A missing token is an error.
func (n *connection) resolve(kind crypto.TokenKind) (profile.Access, error) {
	access, err := n.resolveOptional(kind)
	if err == nil && access.Token.Empty() {
		return profile.Access{}, noTokenError(access.Origin, kind)
	}
	return access, err
}

var errNoToken = errors.New("no token is known")

func noTokenError(origin string, kind crypto.TokenKind) error {
	what := "SALLYPORT_TOKEN to an admin token (spa_...), or give --data-dir on the machine of the node"
	if isInGitHubActions() {
		what += "; to use the job's own token, give the job the permission `id-token: write`"
	}
	if kind == crypto.GatewayToken {
		what = "SALLYPORT_TOKEN to a gateway token (spt_...), give --token-file, or store one with `sallyport connect --save`"
	}
	return fmt.Errorf("%w for %s: set %s", errNoToken, origin, what)
}

// resolveOptional returns the node's address and a token of the given kind. The token is empty if none is configured.
func (n *connection) resolveOptional(kind crypto.TokenKind) (profile.Access, error) {
	token, err := n.readToken()
	if err != nil {
		return profile.Access{}, err
	}
	n.useLocalNode(kind)
	access, err := n.find(kind)
	if !token.Empty() {
		// --token-file wins, so a token of the wrong kind in the environment or the profile must not cause an error.
		if other := map[crypto.TokenKind]crypto.TokenKind{
			crypto.AdminToken: crypto.GatewayToken, crypto.GatewayToken: crypto.AdminToken,
		}[kind]; err != nil {
			access, err = n.find(other)
		}
		access.Token = token
	}
	if err != nil {
		return profile.Access{}, err
	}
	if n.dataDir != "" && n.addr == "" && kind == crypto.GatewayToken {
		if err := n.useListenAddress(&access); err != nil {
			return profile.Access{}, err
		}
	}
	return access, nil
}

// readToken reads --token-file. It returns an empty secret if the flag is not set.
func (n *connection) readToken() (crypto.Secret, error) {
	if n.tokenFile == "" {
		return crypto.Secret{}, nil
	}
	text, err := readSmallFile(n.tokenFile)
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("cannot read the token (%w): check --token-file", err)
	}
	token := profile.ReadToken(string(text))
	if token.Empty() {
		return token, fmt.Errorf("the token file %s is empty: write the token to it", n.tokenFile)
	}
	return token, nil
}

func (n *connection) find(kind crypto.TokenKind) (profile.Access, error) {
	p, err := profile.Load()
	if err != nil {
		return profile.Access{}, err
	}
	p = p.As(n.agent, n.path)
	if n.dataDir != "" {
		access, err := n.readDataDir(kind)
		if err == nil && access.Token.Empty() && n.tokenFile == "" { // only the node that created the cluster has an admin token file
			var known profile.Access
			known, err = p.Resolve(access.Address, kind)
			access.Token = known.Token
		}
		return access, err
	}
	return p.Resolve(n.addr, kind)
}

// useLocalNode falls back to SALLYPORT_DATA_DIR, the node's own setting, and then to the user's data directory, if no flag, variable or
// profile names a node. For administration, the profile's node counts only if there is an admin token to use with it.
func (n *connection) useLocalNode(kind crypto.TokenKind) {
	if n.dataDir != "" || n.addr != "" || os.Getenv("SALLYPORT_ADDR") != "" {
		return
	}
	p, err := profile.Load()
	if err != nil {
		return // find reports it
	}
	dir := os.Getenv("SALLYPORT_DATA_DIR")
	if dir == "" {
		dir = findUserNode(p)
	}
	if dir == "" {
		return
	}
	if access, err := p.Resolve("", kind); err != nil || (kind == crypto.AdminToken && access.Token.Empty() && n.tokenFile == "") {
		n.dataDir = dir
	}
}

// useListenAddress switches access to the node's local listen address, because the advertised address may lead to another node.
func (n *connection) useListenAddress(access *profile.Access) error {
	text, err := readSmallFile(filepath.Join(n.dataDir, listenFile))
	if err != nil {
		return fmt.Errorf("find the address of the node: %w", err)
	}
	access.Address = strings.TrimSpace(string(text))
	access.Origin, err = profile.Origin(access.Address)
	return err
}

// readDataDir reads the address, CA and admin token from the data directory of a node on this machine.
func (n *connection) readDataDir(kind crypto.TokenKind) (profile.Access, error) {
	address := n.addr
	if address == "" {
		file := addressFile
		if kind == crypto.AdminToken {
			file = adminFile
		}
		text, err := readSmallFile(filepath.Join(n.dataDir, file))
		if errors.Is(err, fs.ErrNotExist) {
			return profile.Access{}, fmt.Errorf("no node has been started with the data directory %s", n.dataDir)
		}
		if errors.Is(err, fs.ErrPermission) {
			return profile.Access{}, fmt.Errorf("find the address of the node: %w; run the command as the node's user", err)
		}
		if err != nil {
			return profile.Access{}, fmt.Errorf("find the address of the node: %w", err)
		}
		if _, runs := server.Resident(n.dataDir); !runs {
			return profile.Access{}, fmt.Errorf("no node is running with the data directory %s: start it, or use --addr for another node", n.dataDir)
		}
		address = strings.TrimSpace(string(text))
	}
	origin, err := profile.Origin(address)
	if err != nil {
		return profile.Access{}, err
	}
	access := profile.Access{Address: address, Origin: origin}
	authority, err := readSmallFile(filepath.Join(n.dataDir, caCertFile))
	switch {
	case errors.Is(err, fs.ErrNotExist): // the node uses a certificate from another CA
	case err != nil:
		return profile.Access{}, fmt.Errorf("read the node's CA: %w", err)
	default:
		// Keep the system roots too, because the node may serve a certificate from another CA.
		access.RootCAs, err = x509.SystemCertPool()
		if err != nil {
			access.RootCAs = x509.NewCertPool()
		}
		if !access.RootCAs.AppendCertsFromPEM(authority) {
			return profile.Access{}, fmt.Errorf("read the node's CA: there is no certificate in %s", filepath.Join(n.dataDir, caCertFile))
		}
		if err := n.trustNodeCertificate(&access); err != nil {
			return profile.Access{}, err
		}
	}
	if kind != crypto.AdminToken || n.tokenFile != "" {
		return access, nil
	}
	token, err := readSmallFile(filepath.Join(n.dataDir, adminTokenFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return profile.Access{}, fmt.Errorf("read the admin token: %w", err)
	}
	access.Token = crypto.SecretString(strings.TrimSpace(string(token)))
	return access, nil
}

// trustNodeCertificate trusts the node's --tls-cert certificate and expects its DNS name, because it need not cover the local address.
func (n *connection) trustNodeCertificate(access *profile.Access) error {
	path, err := readSmallFile(filepath.Join(n.dataDir, certFile))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && strings.TrimSpace(string(path)) == "") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find the node's certificate: %w", err)
	}
	chain, err := readSmallFile(strings.TrimSpace(string(path)))
	if err != nil {
		return fmt.Errorf("read the node's certificate: %w", err)
	}
	all, err := pemfile.Certificates(chain)
	if err != nil {
		return fmt.Errorf("read the node's certificate: %s %w", strings.TrimSpace(string(path)), err)
	}
	leaf := all[max(0, slices.IndexFunc(all, func(c *x509.Certificate) bool { return !c.IsCA }))]
	access.RootCAs.AddCert(leaf)
	if len(leaf.DNSNames) > 0 {
		access.ServerName = leaf.DNSNames[0]
	}
	return nil
}

// publicAccess returns the address and CA that MCP clients use to reach the node.
func (n *connection) publicAccess() (profile.Access, error) {
	if n.dataDir != "" {
		return n.readDataDir(crypto.GatewayToken)
	}
	return n.resolveOptional(crypto.AdminToken)
}

// adminClient returns a client for the admin API and a function that signs a workload out and closes the connections.
func (n *connection) adminClient(ctx context.Context) (*client.Client, func(), error) {
	if node, ok := ctx.Value(simulatedNode{}).(*client.Client); ok {
		return node, func() {}, nil
	}
	n.useLocalNode(crypto.AdminToken)
	if n.dataDir != "" && n.addr == "" {
		node, done, err := n.socketClient(ctx)
		if node != nil || err != nil {
			return node, done, err
		}
	}
	access, err := n.resolveOptional(crypto.AdminToken)
	if err != nil {
		return nil, nil, err
	}
	network := transport.NewClient(transport.ClientConfig{RootCAs: access.RootCAs, ServerName: access.ServerName})
	node, signOut, err := newAdminClient(ctx, access.Origin, access.Token, client.RetryUnsent(network))
	if err != nil {
		_ = network.Close()
		return nil, nil, err
	}
	done := func() {
		signOut()
		_ = network.Close()
	}
	if n.exactNode && n.dataDir != "" && n.addr == "" {
		if err := n.verifyNodeID(ctx, node); err != nil {
			done()
			return nil, nil, err
		}
	}
	return node, done, nil
}

func readSmallFile(path string) ([]byte, error) { return textfile.ReadFile(path, maxTokenFile) }

// openNetwork returns a transport that trusts the node, and a context that ends after requestTimeout. done releases both.
func openNetwork(ctx context.Context, access profile.Access) (_ context.Context, network *transport.Client, done func()) {
	network = transport.NewClient(transport.ClientConfig{RootCAs: access.RootCAs, ServerName: access.ServerName})
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	return ctx, network, func() {
		cancel()
		_ = network.Close()
	}
}
