package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// printUnused answers `usage --unused`.
func (a *app) printUnused(c *cobra.Command, u wire.Usage) error {
	return a.print(c, u, func(t *table) {
		heading := "Servers and listed tools without an allowed call since " + formatTime(u.Since) + ":"
		switch {
		case len(u.UnknownNames) > 0:
			t.line(heading + " unknown")
		case len(u.Unused) == 0:
			t.line(heading + " none")
		default:
			t.line(heading)
			t.line("")
			t.row("KIND", "NAME", "KNOWN SINCE", "USE")
		}
		for _, item := range u.Unused {
			kind, name := "server", item.Upstream
			if item.Tool != "" {
				kind, name = "tool", item.Upstream+"/"+item.Tool
			}
			use := "unused"
			if item.Uncertain != "" {
				use = "unknown: " + item.Uncertain
			}
			t.row(kind, name, formatTime(item.KnownSince), use)
		}
		if u.Omitted > 0 {
			t.line(fmt.Sprintf("and %d more; --limit 0 shows all", u.Omitted))
		}
	})
}
