package clientsetup

import (
	"bytes"
	"encoding/json"
)

// editor describes a graphical editor. An editor inherits no shell variables and may trust only the system's CAs. When it cannot connect
// directly, it is configured to start a local stdio bridge.
type editor struct {
	name                string
	hasMetadataDocument bool // has a client ID metadata document, so it needs no dynamic registration
	write               func(name string, s server) (where, text string, err error)
}

// server is an MCP server entry in an editor's configuration.
type server struct {
	Name    string            `json:"name,omitempty"`
	Type    string            `json:"type,omitempty"`
	URL     string            `json:"url,omitempty"`
	Command string            `json:"command,omitempty"`
	Args    []string          `json:"args,omitempty"`
	Env     map[string]string `json:"env,omitempty"`
}

func (e editor) settings(g Gateway) (Settings, error) {
	var s server
	var notes []string
	switch trusted := g.Authority == ""; {
	case !g.signsIn(e.hasMetadataDocument && trusted):
		s, notes = g.connect(e.name)
	case trusted:
		s = server{URL: g.URL}
	default: // mcp-remote supports both user sign-in and a custom CA
		s = server{
			Command: "npx", Args: []string{"-y", "mcp-remote", g.URL, "--transport", "http-only"},
			Env: map[string]string{"NODE_EXTRA_CA_CERTS": g.Authority},
		}
		notes = []string{"This needs Node.js: " + e.name + " itself does not trust the gateway's certificate authority."}
	}
	where, text, err := e.write(g.name(), s)
	return Settings{Where: where, Text: text + "\n", Notes: notes}, err
}

// connect returns a server entry that runs `sallyport connect`, and notes for the user.
func (g Gateway) connect(client string) (s server, notes []string) {
	s = server{Command: g.Program, Args: []string{"connect", g.URL}}
	if g.Authority != "" {
		s.Env = map[string]string{"SALLYPORT_CACERT": g.Authority}
	}
	if g.TokenFile != "" {
		s.Args = append(s.Args, "--token-file", g.TokenFile)
		return s, nil
	}
	keep := "Or save the token permanently: SALLYPORT_TOKEN=spt_... sallyport connect --save " + quote(g.URL)
	return s, append(g.tokenNotes(client), keep)
}

func cursorFile(name string, s server) (where, text string, err error) {
	text, err = encode(map[string]any{"mcpServers": map[string]server{name: s}}, "  ")
	return "Put this into ~/.cursor/mcp.json, or .cursor/mcp.json of a project:", text, err
}

func codeCommand(name string, s server) (where, text string, err error) {
	s.Name, s.Type = name, "stdio"
	if s.URL != "" {
		s.Type = "http"
	}
	text, err = encode(s, "")
	return "Run this in a terminal:", "code --add-mcp " + quote(text), err
}

// encode is json.MarshalIndent without HTML escaping, which would make URLs hard to read.
func encode(value any, indent string) (string, error) {
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false)
	out.SetIndent("", indent)
	err := out.Encode(value)
	return string(bytes.TrimSpace(text.Bytes())), err
}
