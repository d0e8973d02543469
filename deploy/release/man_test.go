package main

import (
	"fmt"
	"slices"
	"testing"
)

func TestManPageIsGeneratedFromHelpText(t *testing.T) {
	page, subcommands, err := release{}.manPage([]string{"node"}, "Run nodes", `Reads
.mcp.json and this:

  kind: Agent

Usage:
  sallyport node [flags]

Examples:
  sallyport node --id 'a' \
    --wait

Commands to repair:
  recover     Recover

Available Commands:
  start       Run a node until
              it stops

Flags:
  -h, --help        help for node
      --id string   name, unlike
                    --region  here

Use "sallyport node [command] --help" for more information.
`)
	check(t, err)
	wantText(t, page,
		".SH NAME\nsallyport\\-node \\- Run nodes\n",
		"\n\\&.mcp.json",
		".nf\n  kind: Agent\n.fi\n",
		`\-\-id \(aqa\(aq \e`,
		"\\fB\\-\\-id string\\fR\nname, unlike \\-\\-region  here\n.SH SEE ALSO\n.BR sallyport (1)",
	)
	if want := []item{{"recover", "Recover"}, {"start", "Run a node until it stops"}}; !slices.Equal(subcommands, want) {
		t.Errorf("the subcommands are %q, want %q", subcommands, want)
	}
	_, _, err = release{}.manPage(nil, "", "some other format")
	wantText(t, fmt.Sprint(err), "no Usage section")
}
