package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// localHostURL is what --host local stands for: a host on the node's machine.
const localHostURL = "http://127.0.0.1:8450"

// hostFile is the host's file, to which import --host adds servers.
type hostFile struct {
	url, path string
	isolation bool // for a new file
	isNew     bool
	config    host.Config
}

// hostResult is what import --host has written, and what remains to do.
type hostResult struct {
	File      string           `json:"file"`
	Servers   []string         `json:"servers"`
	Variables []variableChoice `json:"variables,omitempty"`
	Steps     []string         `json:"steps"`
}

// variableChoice says where the value of a server's variable has gone.
type variableChoice struct {
	Server string `json:"server"`
	Name   string `json:"name"`
	Secret bool   `json:"secret"`
}

func (v variableChoice) describe() string {
	if v.Secret {
		return v.Name + " is a secret: the gateway stores it, and masks it in results"
	}
	return v.Name + " is a setting: it is in the host's file"
}

// read reads the file, or prepares a new one.
func (f *hostFile) read() (importer.Host, error) {
	if f.url == "" {
		return importer.Host{}, nil
	}
	text, err := textfile.ReadFile(f.path, manifest.MaxFile)
	f.isNew = errors.Is(err, fs.ErrNotExist)
	if f.isNew {
		f.config, err = host.Config{URL: strings.TrimRight(f.url, "/"), Isolation: f.isolation}, nil
	} else if err == nil {
		f.config, err = host.Parse(f.path, text)
	}
	if err != nil {
		return importer.Host{}, fmt.Errorf("read the host's file: %w", err)
	}
	if f.config.ServerURL("") != (host.Config{URL: f.url}).ServerURL("") {
		return importer.Host{}, fmt.Errorf("%s is the file of the host %s: name another with --host-file", f.path, f.config.URL)
	}
	if f.config.Isolation && !f.isolation {
		return importer.Host{}, fmt.Errorf("%s has isolation, which applies to all its servers: name another file with --host-file", f.path)
	}
	file, err := filepath.Abs(f.path)
	return importer.Host{URL: f.url, File: file, Isolation: f.config.Isolation}, err
}

// trust makes a new file trust the gateway as this command does.
func (f *hostFile) trust(access profile.Access) error {
	if !f.isNew || access.CAFile == "" {
		return nil
	}
	pem, err := textfile.ReadFile(access.CAFile, maxCAFile)
	f.config.GatewayCA = string(pemfile.WithoutKeys(pem))
	return err
}

// entryDigest identifies what importer.Difference compares. A node stores no command line.
func entryDigest(s host.Server) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", s.Command, s.Dir, s.Env, s.Secrets))
	return hex.EncodeToString(sum[:16])
}

// dropConflicts removes from result the servers whose name belongs to another program, so that nobody is given a colleague's server.
func (f *hostFile) dropConflicts(ctx context.Context, node *client.Client, result *importer.Result) error {
	var kept []importer.Upstream
	for _, u := range result.Upstreams {
		conflict, err := f.findConflict(ctx, node, u)
		if err != nil {
			return err
		}
		if conflict == "" {
			kept = append(kept, u)
		} else {
			result.Problems = append(result.Problems, importer.Problem{Server: u.Name, Message: conflict})
		}
	}
	result.Upstreams = kept
	return nil
}

func (f *hostFile) findConflict(ctx context.Context, node *client.Client, u importer.Upstream) (string, error) {
	const remedy = ", so yours is not imported: rename it in the client's file, and import again"
	if u.Program == nil {
		return "", nil
	}
	if old, exists := f.config.Servers[u.Name]; exists {
		if difference := importer.Difference(old, *u.Program); difference != "" {
			return f.path + " has a server of this name with " + difference + remedy, nil
		}
		return "", nil
	}
	found, _, err := node.Get(ctx, manifest.KindUpstream, u.Name)
	if err != nil && !client.IsNotFound(err) {
		return "", fmt.Errorf("read upstream/%s: %w", u.Name, err)
	}
	old, ok := found.(*manifest.Upstream)
	if ok && old.Spec.URL == u.URL && old.Metadata.Labels[manifest.HostEntryLabel] != entryDigest(*u.Program) {
		return "the host has a server of this name that is not in " + f.path + " and may have other settings" + remedy, nil
	}
	return "", nil
}

// eachUserSteps explains how colleagues share a server of which only the secrets differ.
func eachUserSteps(u importer.Upstream, origin string) []string {
	var headers []string
	for _, name := range slices.Sorted(maps.Keys(u.Headers)) {
		headers = append(headers, "{name: "+name+"}")
	}
	var labels string
	if u.Program != nil {
		labels = fmt.Sprintf(", labels: {%s: %q}", manifest.HostEntryLabel, entryDigest(*u.Program))
	}
	return []string{
		"only its secrets differ; if they are personal, give each user their own:",
		fmt.Sprintf("  1. apply {apiVersion: %s, kind: Upstream, metadata: {name: %s%s}, spec: {url: %q, "+
			"credential: {grant: static, eachUser: true, headers: [%s], assertion: {}}}}",
			manifest.APIVersion, u.Name, labels, u.URL, strings.Join(headers, ", ")),
		"  2. each user, also the first, enters their own at " + origin + "/connect/" + u.Name + ", which needs an identity provider",
		"  3. import again, and let each client sign in as its user with: sallyport login",
	}
}

// findGateway gives the file the cluster's public URL, which identity assertions name as their issuer. A cluster without one gets origin.
func (f *hostFile) findGateway(ctx context.Context, c *cobra.Command, node *client.Client, origin string) error {
	found, etag, err := node.Get(ctx, manifest.KindCluster, "default")
	cluster, exists := found.(*manifest.Cluster)
	if !exists && !client.IsNotFound(err) {
		return fmt.Errorf("read the cluster's public URL: %w", err)
	} else if !exists {
		head := manifest.Envelope{APIVersion: manifest.APIVersion, Kind: manifest.KindCluster, Metadata: manifest.Metadata{Name: "default"}}
		cluster = &manifest.Cluster{Envelope: head}
	}
	if cluster.Spec.PublicURL == "" {
		if loopback.IsURL(origin) && !loopback.IsURL(f.url) {
			return fmt.Errorf("the host cannot reach the gateway at %s: set spec.publicURL of the Cluster resource, and import again", origin)
		}
		cluster.Spec.PublicURL = origin
		if _, err := node.Put(ctx, cluster, client.PutOptions{IfMatch: etag, Create: !exists}); err != nil {
			return fmt.Errorf("set spec.publicURL of the Cluster resource, which identity assertions need: %w", err)
		}
		note(c, "cluster/default now has the publicURL %s, which identity assertions need", origin)
	}
	f.config.Gateway = cmp.Or(f.config.Gateway, cluster.Spec.PublicURL)
	if strings.TrimRight(f.config.Gateway, "/") != cluster.Spec.PublicURL {
		return fmt.Errorf("%s trusts the gateway %s, but this cluster's publicURL is %s", f.path, f.config.Gateway, cluster.Spec.PublicURL)
	}
	return nil
}

// save adds the servers whose upstreams exist now. It returns nil if there are none.
func (f *hostFile) save(imported []importer.Upstream, done []applyResult, agent string) (*hostResult, error) {
	result, before := &hostResult{File: f.path}, len(f.config.Servers)
	if before == 0 {
		f.config.Servers = map[string]host.Server{}
	}
	for _, u := range imported {
		if u.Program == nil || !slices.ContainsFunc(done, func(r applyResult) bool { return r.Name == u.Name }) {
			continue
		}
		result.Servers = append(result.Servers, u.Name)
		for _, name := range slices.Concat(slices.Sorted(maps.Keys(u.Program.Env)), slices.Sorted(maps.Keys(u.Program.Secrets))) {
			result.Variables = append(result.Variables, variableChoice{u.Name, name, u.Program.Secrets[name] != ""})
		}
		if _, exists := f.config.Servers[u.Name]; !exists {
			f.config.Servers[u.Name] = *u.Program
		}
	}
	if len(result.Servers) == 0 {
		return nil, nil
	}
	result.Steps = f.steps(result.Servers[0], agent)
	if len(f.config.Servers) == before {
		return result, nil
	}
	var text bytes.Buffer
	encoded, err := jsonv2.Marshal(f.config, jsonv2.Deterministic(true))
	if err == nil {
		err = yamltext.WriteDocument(&text, encoded)
	}
	if err == nil {
		err = durable.Update(f.path, text.Bytes())
	}
	if err != nil {
		return nil, fmt.Errorf("write the host's file (the servers exist, and import can be repeated): %w", err)
	}
	return result, nil
}

func (f *hostFile) steps(server, agent string) []string {
	steps := []string{fmt.Sprintf("check the commands and paths in %s, which must exist on the machine of %s", f.path, f.config.URL)}
	if _, err := f.config.ListenAddress(); err != nil {
		steps = append(steps, "in that file, set tlsCert and tlsKey, or set listen if a proxy has the certificate")
	}
	if !f.config.Isolation {
		steps = append(steps, "the file lacks isolation: true, so its servers can read each other's secrets and files")
	}
	if !f.isNew {
		steps = append(steps, "if the host is running, send it SIGHUP instead of the next step")
	}
	steps = append(steps, "on that machine, let another user than the node's read the file, and as that user run: sallyport host "+f.path)
	if agent == "" {
		return steps
	}
	return append(steps, "list the tools with `sallyport tools`, and call one with: sallyport call "+server+"/TOOL")
}
