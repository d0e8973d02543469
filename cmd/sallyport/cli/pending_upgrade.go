package cli

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// pendingUpgradeNote adds an unfinished upgrade to the report of doctor. pending may be nil.
func pendingUpgradeNote(t *table, pending *wire.PendingUpgrade) {
	if pending == nil {
		return
	}
	t.line("NOTE     upgrade " + describeHold(pending))
	t.line("         Unavailable until each of these nodes runs the new version without --compatible-with, or is removed:")
	for _, feature := range pending.Unavailable {
		t.line("         - " + feature)
	}
	t.line("")
}

// pendingUpgradeRows adds an unfinished upgrade to a node's status. pending may be nil.
func pendingUpgradeRows(t *table, pending *wire.PendingUpgrade) {
	if pending == nil {
		return
	}
	t.row("upgrade", describeHold(pending))
	for _, feature := range pending.Unavailable {
		t.row("unavailable", feature)
	}
}

func describeHold(pending *wire.PendingUpgrade) string {
	const mostNamed = 10
	nodes := strings.Join(pending.HeldBy[:min(len(pending.HeldBy), mostNamed)], ", ")
	if more := len(pending.HeldBy) - mostNamed; more > 0 {
		nodes += fmt.Sprintf(" and %d more", more)
	}
	if pending.LacksOlderFeatures() {
		return fmt.Sprintf("held by %s at a release before %s", nodes, pending.CompatibleWith)
	}
	return fmt.Sprintf("held by %s: the cluster can go back to %s", nodes, pending.CompatibleWith)
}
