// Package clientsetup generates the settings that connect an MCP client to a gateway: a command, a configuration file or a sample program.
//
// The settings use sign-in where the gateway and the client support it. Otherwise the client reads a gateway token from SALLYPORT_TOKEN.
// The generated text never contains the token.
package clientsetup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Settings are the setup instructions for one client.
type Settings struct {
	Where string   // a sentence that tells the user what to do with Text
	Text  string   // shell commands, the content of a file, or a program
	Notes []string // further steps
	// Link opens the client and offers to install the same entry as Text. It is empty if the client has no such links.
	Link string
	// Connector is a sentence that says where to paste the gateway's URL instead of using Text, or empty.
	Connector string
}

// client generates the settings for one MCP client product.
type client interface {
	title() string
	settings(g Gateway) (Settings, error)
}

var clients = map[string]client{
	"claude": agent{
		name: "Claude Code", hasMetadataDocument: true, caVariable: "NODE_EXTRA_CA_CERTS",
		add: "claude mcp add --scope user --transport http NAME URL", login: "claude mcp login NAME",
		token: "--header 'Authorization: Bearer ${SALLYPORT_TOKEN}'",
	},
	"codex": agent{
		name: "Codex", hasMetadataDocument: true, caVariable: "CODEX_CA_CERTIFICATE",
		add:   "codex mcp add NAME --url URL", // this command also signs the user in
		token: "--bearer-token-env-var SALLYPORT_TOKEN",
	},
	"gemini": agent{
		name: "Gemini CLI", caVariable: "NODE_EXTRA_CA_CERTS",
		add: "gemini mcp add --scope user --transport http NAME URL", prompt: "/mcp auth NAME",
		token: "--header 'Authorization: Bearer ${SALLYPORT_TOKEN}'",
	},
	"opencode": agent{
		name: "OpenCode", caVariable: "NODE_EXTRA_CA_CERTS",
		add: "opencode mcp add NAME --url URL", login: "opencode mcp auth NAME",
		token: "--header 'Authorization=Bearer {env:SALLYPORT_TOKEN}'",
	},
	"claude-desktop": claudeDesktop{},
	"cursor":         editor{name: "Cursor", write: cursorSettings},
	"vscode":         editor{name: "VS Code", hasMetadataDocument: true, write: codeSettings},
	"ts": program{
		name: "TypeScript SDK", file: "client.mjs", install: "npm install @modelcontextprotocol/client", run: "node client.mjs",
	},
	"python": program{name: "Python SDK", file: "client.py", install: "pip install 'mcp>=2'", run: "python3 client.py"},
	"go":     program{name: "Go SDK", file: "client.go", install: "go mod init client && go mod tidy", run: "go run client.go"},
}

// Clients returns the names of the supported clients, sorted.
func Clients() []string { return slices.Sorted(maps.Keys(clients)) }

// For returns the settings that connect the named client to g.
func For(name string, g Gateway) (Settings, error) {
	c, ok := clients[name]
	if !ok {
		return Settings{}, fmt.Errorf("unknown client %q: use one of %s", name, strings.Join(Clients(), ", "))
	}
	return c.settings(g)
}

// Named is a client's name with its settings.
type Named struct {
	Client   string // the name that For takes
	Title    string // the name that its maker uses
	IsSample bool   // the settings are a sample program for developers
	Settings
}

// All returns the settings of every supported client for g.
func All(g Gateway) (all []Named, err error) {
	for _, name := range Clients() {
		s, err := For(name, g)
		if err != nil {
			return nil, err
		}
		_, isSample := clients[name].(program)
		all = append(all, Named{name, clients[name].title(), isSample, s})
	}
	return all, nil
}
