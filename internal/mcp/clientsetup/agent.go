package clientsetup

import (
	"fmt"
	"strings"
)

// agent describes a terminal coding agent that has its own command to add MCP servers.
type agent struct {
	name                string
	hasMetadataDocument bool   // has a client ID metadata document, so it needs no dynamic registration
	caVariable          string // the environment variable that names extra CA certificates

	// In these templates, NAME and URL stand for the server's name and URL.
	add    string // the command that adds the server
	token  string // extra arguments for that command, to send a gateway token
	login  string // the command that signs the user in; empty if adding the server does that
	prompt string // what the user types at the agent's prompt to sign in, if there is no such command
}

func (a agent) title() string { return a.name }

func (a agent) settings(g Gateway) (Settings, error) {
	fill := strings.NewReplacer("NAME", g.quote(g.name()), "URL", g.quote(g.URL)).Replace
	var exports, commands, notes []string
	if g.Authority != "" {
		exports = append(exports, g.export(a.caVariable, g.Authority))
	}
	if g.signsIn(a.hasMetadataDocument) {
		commands = append(commands, fill(a.add))
		if a.login != "" {
			commands = append(commands, fill(a.login))
		}
		if a.prompt != "" {
			notes = append(notes, fmt.Sprintf("To sign in, type %s at the prompt of %s.", fill(a.prompt), a.name))
		}
	} else {
		if g.TokenFile != "" {
			exports = append(exports, g.exportToken())
		}
		commands = append(commands, fill(a.add)+" "+a.token)
		notes = g.tokenNotes(a.name)
	}
	where, keep := "Run this in a terminal:", "Add the export lines to your shell profile: "
	if g.Windows {
		where, keep = "Run this in PowerShell:", "Add the $env lines to your PowerShell profile ($PROFILE): "
	}
	if len(exports) > 0 {
		notes = append(notes, keep+a.name+" needs them whenever it starts.")
	}
	return Settings{Where: where, Text: strings.Join(append(exports, commands...), "\n") + "\n", Notes: notes}, nil
}
