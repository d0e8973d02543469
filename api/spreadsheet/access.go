package spreadsheet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// AccessSource is the part of the admin API that Access reads.
type AccessSource interface {
	Entitlements(ctx context.Context, after string) (wire.EntitlementList, error)
}

// Access writes who may use which tools until when, and returns what the file does not cover.
func Access(ctx context.Context, out io.Writer, layout Layout, source AccessSource) (notes []string, err error) {
	header := []string{
		"type", "id", "name", "email or owner", "status", "server", "access", "from (UTC)", "until (UTC)", "tool count", "tools",
		"other items", "conditions", "policies", "notes",
	}
	err = write(out, layout, header, func(w *writer) (err error) {
		notes, err = EachCaller(ctx, source, func(caller wire.EntitledCaller) { writeCaller(w, caller) })
		for _, note := range notes {
			w.addNote("note", note)
		}
		return err
	})
	return notes, err
}

// EachCaller passes the callers of all pages to take, and returns what the list does not cover.
func EachCaller(ctx context.Context, source AccessSource, take func(wire.EntitledCaller)) (notes []string, err error) {
	for after := ""; ; {
		pageCtx, cancel := context.WithTimeout(ctx, pageTimeout)
		page, err := source.Entitlements(pageCtx, after)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, caller := range page.Items {
			take(caller)
		}
		if page.Next == "" {
			return page.Notes, nil
		}
		after = page.Next
	}
}

func writeCaller(w *writer, c wire.EntitledCaller) {
	kind := "user"
	if c.User == "" {
		kind = "agent"
	}
	if len(c.Entitlements) == 0 { // the caveats say why the caller is listed
		c.Entitlements = []wire.Entitlement{{Verdict: wire.VerdictUnknown}}
	}
	for _, e := range c.Entitlements {
		from, until := describePeriod(e)
		for _, tools := range splitToFit(e.Tools) {
			count := ""
			if e.Known > 0 {
				count = fmt.Sprintf("%d of %d", len(tools), e.Known)
			}
			w.addRow(kind, cmp.Or(c.User, c.Agent), c.Name, cmp.Or(c.Email, c.Owner), string(c.Status), e.Upstream, e.Verdict, from, until, count,
				List(tools), List(e.Others), strings.Join(e.Conditions, " | "), List(e.Policies), strings.Join(c.Caveats, " "))
		}
	}
}

// describePeriod returns the first and the last second. Access that was given until 31 March thus shows that day, and not 1 April.
func describePeriod(e wire.Entitlement) (from, until string) {
	if e.Upstream == "" {
		return "", ""
	}
	until = "no end"
	if !e.End.IsZero() {
		until = formatTime(e.End.Add(-time.Second))
	}
	return cmp.Or(formatTime(e.From), "now"), until
}

// splitToFit divides names into lists that each fit in a cell, so that a server with thousands of tools loses none. It returns at least
// one list.
func splitToFit(names []string) [][]string {
	const room = maxCellBytes / 2 // the rest is for quotes and escapes
	if len(names) < 2 || len(strings.Join(names, ", ")) <= room {
		return [][]string{names}
	}
	half := len(names) / 2
	return append(splitToFit(names[:half]), splitToFit(names[half:])...)
}
