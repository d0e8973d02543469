package raftfsm

import (
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// With FeatureRenamedTools, the record of a tool follows whether its upstream still lists it. Only a complete list is evidence:
//
//	Provisional  The tool has appeared on a page, but in no complete list yet.
//	Settled      A complete list has had it. The first such list sets ListedWithout.
//	Gone         A complete list has lacked it. A later one that has it settles it again.
//
// A gone tool keeps its record, because that shows that a restriction has lost its tool, and because a pin's approval must outlast an
// absence. View.Tool and View.Tools leave it out.

// IsGone reports whether the upstream no longer lists the tool.
func (t *Tool) IsGone() bool { return t.GoneTime != 0 }

// IsSettled reports whether the tool has been in a complete list, and has not gone since.
func (t *Tool) IsSettled() bool { return !t.IsGone() && !t.IsProvisional }

// HasDefinition is false for the record that remains of a tool after a change of the upstream's URL.
func (t *Tool) HasDefinition() bool { return len(t.Digest) > 0 }

// inheritPresence completes a reported tool from its earlier record.
func (t *Tool) inheritPresence(old *Tool, now int64) {
	t.ReturnTime = old.ReturnTime
	if old.IsSettled() || t.IsProvisional {
		t.IsProvisional = old.IsProvisional
		t.GoneTime = old.GoneTime
		t.ListedWithout = old.ListedWithout
		return
	}
	t.ListedWithout = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.ListedWithout, t.ListedWithout))))
	if old.IsGone() && old.HasDefinition() {
		t.ReturnTime = now
	}
}

func markToolsGone(tx *txn, upstream string, names []string, now int64) {
	for _, name := range names {
		t, ok := tx.view().Tool(upstream, name)
		if !ok {
			continue
		}
		next := *t
		next.GoneTime = max(now, 1)
		next.ModifyIndex = tx.index
		put(tx, tableTools, &next)
	}
}

// forgetDefinitions leaves only the names of an upstream's tools, after its URL has changed. A new version of a server often comes with
// both a new URL and renamed tools, and whoever may edit the URL must not be able to end a review.
func forgetDefinitions(tx *txn, upstream string, now int64) {
	if !tx.view().Has(FeatureRenamedTools) {
		dropTools(tx, upstream)
		return
	}
	tools := slices.Collect(toolsOf(tx.db, upstream))
	for _, t := range tools {
		if !t.HasDefinition() && len(tools) > MaxTools { // so that repeated edits cannot pile up names
			remove(tx, tableTools, t)
			continue
		}
		next := &Tool{Meta: t.Meta, Upstream: upstream, Name: t.Name, GoneTime: t.GoneTime, ListedWithout: t.ListedWithout}
		next.ModifyIndex = tx.index
		if !t.IsGone() {
			next.GoneTime = max(now, 1)
		}
		put(tx, tableTools, next)
	}
}

// ToolRecord is Tool, but also finds a tool that has gone.
func (v View) ToolRecord(upstream, name string) (*Tool, bool) {
	return store.Get(v.db, tableTools, ToolID(upstream, name))
}

// ToolRecords lists an upstream's tools by name, including those that have gone.
func (v View) ToolRecords(upstream string) iter.Seq[*Tool] { return toolsOf(v.db, upstream) }

// CountDefinitions returns the number of an upstream's tools that count towards MaxTools.
func (v View) CountDefinitions(upstream string) (count int) {
	for t := range toolsOf(v.db, upstream) {
		if t.HasDefinition() {
			count++
		}
	}
	return count
}
