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

// open reads the file, or prepares a new one. It removes from result the servers whose name the file has for another program.
func (f *hostFile) open(ctx context.Context, node *client.Client, access profile.Access, result *importer.Result) error {
	text, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		f.config, err = newHostConfig(ctx, node, access, f.url)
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

// newHostConfig returns the settings of a host that trusts the gateway as this command does.
func newHostConfig(ctx context.Context, node *client.Client, access profile.Access, url string) (host.Config, error) {
	c := host.Config{URL: strings.TrimRight(url, "/"), Gateway: access.Origin}
	found, _, err := node.Get(ctx, manifest.KindCluster, "default")
	if cluster, ok := found.(*manifest.Cluster); ok {
		c.Gateway = cmp.Or(cluster.Spec.PublicURL, c.Gateway)
	} else if !client.IsNotFound(err) {
		return c, fmt.Errorf("read the cluster's public URL: %w", err)
	}
	if access.CAFile == "" {
		return c, nil
	}
	pem, err := os.ReadFile(access.CAFile)
	c.GatewayCA = string(pemfile.WithoutKeys(pem))
	return c, err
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
