// Package importer converts the MCP servers in a client's configuration into upstreams with credentials, and builds the entry that replaces
// them. It changes no file. Its messages never contain header values, command lines or other possible secrets.
package importer

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	maxFile    = 16 << 20
	maxDepth   = 64
	maxServers = 1000
	maxValue   = 64 << 10 // the longest header value or address, in bytes
)

// Options supplies the values of the variables, inputs and files that a configuration refers to.
type Options struct {
	Env   func(name string) (string, bool)      // environment variables, as os.LookupEnv
	Input func(id string) (crypto.Secret, bool) // what the user typed for ${input:id}; may be nil
	File  func(path string) ([]byte, error)     // reads the file of a ${file:PATH} reference; may be nil
	Home  string                                // the user's home directory, which a host does not have
	Host  Host
}

// Result is the outcome of parsing one configuration.
type Result struct {
	Form      string // names of the MCP clients whose file format was recognized
	Upstreams []Upstream
	Skipped   []Skipped
	Problems  []Problem
	Missing   []Input // values to ask the user for, once each

	syntax   syntax
	replaced []group // the file's server lists from which at least one server was imported
}

// Empty reports whether the configuration has no servers.
func (r Result) Empty() bool { return len(r.Upstreams)+len(r.Skipped)+len(r.Problems) == 0 }

// Upstream is an imported server that has not been stored yet.
type Upstream struct {
	Name    string // matches [a-z][a-z0-9-]{0,30} and is unique among the imported upstreams
	URL     string
	Headers map[string]crypto.Secret // by canonical header name
	// PlainHeaders are the headers that are certainly settings, by canonical name.
	PlainHeaders map[string]string
	// HasVariableInAddress is set if a part of the URL before its query is the value of a variable, which may be a secret.
	HasVariableInAddress bool
	// OAuth is set if each user signs in to the server, requesting Scopes.
	OAuth  bool
	Scopes []string
	Notes  []string // hints to show to the user
	// Program is set for a stdio server. Headers then carry its secrets to the host.
	Program *host.Server
}

func (u Upstream) same(other Upstream) bool {
	sameServer := reflect.DeepEqual(u.Program, other.Program) && (u.Program != nil || u.URL == other.URL)
	return sameServer && u.OAuth == other.OAuth && maps.EqualFunc(u.Headers, other.Headers, crypto.Secret.Equal) &&
		maps.Equal(u.PlainHeaders, other.PlainHeaders)
}

// Skipped is a server that cannot be an upstream by its nature, such as a local program.
type Skipped struct {
	Server string
	Reason string
}

// Problem explains why a server, or a part of it, was not imported, and how to fix that.
type Problem struct {
	Server  string
	Message string
}

// Input is a placeholder in the configuration, such as ${input:id}, whose value the MCP client asks its user for.
type Input struct {
	ID          string
	Description string
}

// Parse reads a configuration. path is used only to recognize the syntax and the client.
func Parse(content []byte, path string, options Options) (Result, error) {
	if len(content) > maxFile {
		return Result{}, fmt.Errorf("the configuration is larger than %d bytes", maxFile)
	}
	root, syntax, err := parse(content, path)
	if err != nil {
		return Result{}, err
	}
	groups := findServers(root, path)
	if groups == nil {
		return Result{}, errors.New(
			"the configuration has no MCP servers: clients keep them under mcpServers, servers, mcp, mcp_servers, context_servers or extensions",
		)
	}
	p := &parser{options: options, result: Result{syntax: syntax}, inputs: inputDescriptions(root), names: map[string]bool{}}
	count := 0
	for _, g := range groups {
		if g.err != nil {
			return Result{}, g.err
		}
		if p.result.Form == "" || len(g.servers) > 0 {
			p.result.Form = g.clients
		}
		before := len(p.result.Upstreams) + p.duplicates
		for _, server := range g.servers {
			if count++; count > maxServers {
				return Result{}, fmt.Errorf("the configuration has more than %d servers", maxServers)
			}
			p.server(g.project, server)
		}
		if len(p.result.Upstreams)+p.duplicates > before {
			p.result.replaced = append(p.result.replaced, g)
		}
	}
	return p.result, nil
}

// parser accumulates a Result, one server at a time.
type parser struct {
	options    Options
	result     Result
	inputs     map[string]string
	names      map[string]bool
	duplicates int // the number of servers that duplicate an earlier one
}

func (p *parser) server(project string, m member) {
	label := m.name
	if project != "" {
		label += " (project " + project + ")"
	}
	s, err := readSpec(m.value)
	convert := p.draft
	if err == nil && s.url == "" {
		switch reason := s.localProgram(); {
		case reason == "":
			s, err = s.fromMCPRemote()
		case reason == reasonStdio && p.options.Host.URL != "":
			convert = p.draftProgram
		default:
			p.result.Skipped = append(p.result.Skipped, Skipped{label, reason})
			return
		}
	}
	if err != nil {
		p.problem(label, "%v", err)
		return
	}
	draft, ok := convert(label, s)
	if !ok {
		return
	}
	if slices.ContainsFunc(p.result.Upstreams, draft.same) {
		p.duplicates++
		return
	}
	draft.Name = uniqueName(m.name, p.names)
	if draft.Program != nil {
		draft.URL = host.Config{URL: p.options.Host.URL}.ServerURL(draft.Name)
	}
	p.result.Upstreams = append(p.result.Upstreams, draft)
}

func (p *parser) problem(server, format string, args ...any) {
	p.result.Problems = append(p.result.Problems, Problem{server, fmt.Sprintf(format, args...)})
}

func (p *parser) missing(id string) {
	input := Input{ID: id, Description: p.inputs[id]}
	if !slices.Contains(p.result.Missing, input) {
		p.result.Missing = append(p.result.Missing, input)
	}
}
