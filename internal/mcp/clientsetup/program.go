package clientsetup

import (
	"embed"
	"fmt"
	"strings"
	"text/template"
)

// program describes a sample client that uses a language's official MCP SDK.
type program struct {
	name    string
	file    string // the file name of the sample, and of its template
	install string // the command that installs the SDK
	run     string // the command that runs the sample
}

//go:embed programs
var programs embed.FS

func (p program) title() string { return p.name }

func (p program) settings(g Gateway) (Settings, error) {
	parsed, err := template.New(p.file+".tmpl").ParseFS(programs, "programs/"+p.file+".tmpl")
	if err != nil {
		return Settings{}, fmt.Errorf("parse the sample client's template: %w", err)
	}
	var text strings.Builder
	if err := parsed.Execute(&text, g); err != nil {
		return Settings{}, fmt.Errorf("render the sample client: %w", err)
	}
	if g.Windows { // Windows PowerShell has no &&, and Python's installer provides no python3
		p.install, p.run = strings.ReplaceAll(p.install, " && ", "; "), strings.Replace(p.run, "python3", "python", 1)
	}
	return Settings{
		Where: "Write this to " + p.file + ":", Text: text.String(),
		Notes: []string{
			"Install the SDK: " + p.install,
			"List the tools, or call one: " + g.withToken(p.run+" [TOOL [ARGUMENTS]]"),
		},
	}, nil
}
