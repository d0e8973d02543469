package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/cli/importer"
	"github.com/sallyport-gateway/sallyport/node/cli/profile"
	"github.com/sallyport-gateway/sallyport/node/host"
	"github.com/sallyport-gateway/sallyport/node/yamltext"
)

// hostFile is the host's file, to which import --host adds servers.
type hostFile struct {
	url, path string
	config    host.Config
}

// hostResult is what import --host has written, and what remains to do.
type hostResult struct {
	File    string   `json:"file"`
	Servers []string `json:"servers"`
	Steps   []string `json:"steps"`
}

// open reads the file, or prepares a new one that trusts the gateway as this command does. It removes from result the servers whose name
// the file has for another program.
func (f *hostFile) open(access profile.Access, result *importer.Result) error {
	text, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		f.config = host.Config{URL: strings.TrimRight(f.url, "/")}
		if access.CAFile == "" {
			return nil
		}
		pem, err := os.ReadFile(access.CAFile)
		f.config.GatewayCA = string(pemfile.WithoutKeys(pem))
		return err
	}
	if err == nil {
		f.config, err = host.Parse(text)
	}
	if err != nil {
		return fmt.Errorf("read the host's file %s: %w", f.path, err)
	}
	if f.config.ServerURL("") != (host.Config{URL: f.url}).ServerURL("") {
		return fmt.Errorf("%s is the file of the host %s: name another with --host-file", f.path, f.config.URL)
	}
	result.Upstreams = slices.DeleteFunc(result.Upstreams, func(u importer.Upstream) bool {
		old, exists := f.config.Servers[u.Name]
		differs := exists && u.Program != nil && !(slices.Equal(old.Command, u.Program.Command) && maps.Equal(old.Secrets, u.Program.Secrets))
		if differs {
			message := f.path + " has a server of this name with another command or other secrets: rename one of them"
			result.Problems = append(result.Problems, importer.Problem{Server: u.Name, Message: message})
		}
		return differs
	})
	return nil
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
		if host.IsLoopback(origin) && !host.IsLoopback(f.url) {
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
	encoded, err := json.Marshal(f.config, json.Deterministic(true))
	if err == nil {
		err = yamltext.WriteDocument(&text, encoded)
	}
	if err == nil {
		err = durable.WriteFile(f.path, text.Bytes())
	}
	if err != nil {
		return nil, fmt.Errorf("write the host's file (the upstreams exist, and import can be repeated): %w", err)
	}
	return result, nil
}

func (f *hostFile) steps(server, agent string) []string {
	steps := []string{fmt.Sprintf("check the commands and paths in %s, which must exist on the machine of %s", f.path, f.config.URL)}
	if _, err := f.config.ListenAddress(); err != nil {
		steps = append(steps, "in that file, set tlsCert and tlsKey, or set listen if a proxy has the certificate")
	}
	steps = append(steps, "on that machine, as another user than the node's, run: sallyport host "+f.path)
	if agent == "" {
		return steps
	}
	return append(steps, "list the tools with `sallyport tools`, and call one with: sallyport call "+server+"/TOOL")
}
