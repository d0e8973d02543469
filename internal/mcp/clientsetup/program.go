package clientsetup

import (
	"embed"
	"fmt"
	"strings"
	"text/template"
)

// program describes a sample client that uses a language's official MCP SDK.
type program struct {
	file    string // the file name of the sample, and of its template
	install string // the command that installs the SDK
	run     string // the command that runs the sample
}

//go:embed programs
var programs embed.FS

func (p program) settings(g Gateway) (Settings, error) {
	parsed, err := template.New(p.file+".tmpl").ParseFS(programs, "programs/"+p.file+".tmpl")
	if err != nil {
		return Settings{}, fmt.Errorf("parse the sample client's template: %w", err)
	}
	var text strings.Builder
	if err := parsed.Execute(&text, g); err != nil {
		return Settings{}, fmt.Errorf("render the sample client: %w", err)
	}
	token := "spt_..."
	if g.TokenFile != "" {
		token = `"$(cat ` + quote(g.TokenFile) + `)"`
	}
	return Settings{
		Where: "Write this to " + p.file + ":", Text: text.String(),
		Notes: []string{
			"Install the SDK: " + p.install,
			"List the tools, or call one: SALLYPORT_TOKEN=" + token + " " + p.run + " [TOOL [ARGUMENTS]]",
		},
	}, nil
}
