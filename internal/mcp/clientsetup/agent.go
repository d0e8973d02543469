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

func (a agent) settings(g Gateway) (Settings, error) {
	fill := strings.NewReplacer("NAME", quote(g.name()), "URL", quote(g.URL)).Replace
	var exports, commands, notes []string
	if g.Authority != "" {
		exports = append(exports, "export "+a.caVariable+"="+quote(g.Authority))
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
			exports = append(exports, `export SALLYPORT_TOKEN="$(cat `+quote(g.TokenFile)+`)"`)
		}
		commands = append(commands, fill(a.add)+" "+a.token)
		notes = g.tokenNotes(a.name)
	}
	if len(exports) > 0 {
		notes = append(notes, "Add the export lines to your shell profile: "+a.name+" needs them whenever it starts.")
	}
	return Settings{Where: "Run this in a terminal:", Text: strings.Join(append(exports, commands...), "\n") + "\n", Notes: notes}, nil
}

// quote quotes a word for a POSIX shell, if necessary.
func quote(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+=,"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
