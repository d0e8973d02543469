package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

// readStates returns the overview, which has the states of upstreams. A failure leaves them unknown, and must not fail the command.
func readStates(ctx context.Context, c *cobra.Command, node *client.Client) wire.Overview {
	overview, err := node.Overview(ctx)
	if err != nil {
		note(c, "the states of servers could not be read: %s", err)
	}
	return overview
}

func ageOfState(s wire.UpstreamState) string {
	switch {
	case !s.Since.IsZero():
		return "for " + age(s.Since)
	case s.Observed.IsZero():
		return ""
	case s.State == string(health.Unknown):
		return "failed " + age(s.Observed) + " ago"
	}
	return "answered " + age(s.Observed) + " ago"
}

// summarizeEvidence is for a table, which has no room for the reason.
func summarizeEvidence(s wire.UpstreamState) string {
	const maxRegions = 3
	switch {
	case len(s.Regions) == 0:
		return ageOfState(s)
	case len(s.Regions) > maxRegions:
		return fmt.Sprintf("%s in %d regions", ageOfState(s), len(s.Regions))
	}
	return ageOfState(s) + " in " + strings.Join(s.Regions, ", ")
}

func describeState(s wire.UpstreamState) string {
	text := "state: " + s.State
	if when := ageOfState(s); when != "" {
		text += " (" + when + ")"
	}
	if s.Reason != "" {
		text += ": " + s.Reason
	}
	return text
}
