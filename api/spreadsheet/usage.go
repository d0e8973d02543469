package spreadsheet

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Usage writes the counts of calls for a query. With By, the file has that table alone. Without it, the file has the total, the count of
// each interval and every breakdown that the caller may see, and the first column tells these apart. With Unused, it lists servers and
// tools instead. The result holds what was read, also with ErrUnknownName.
func Usage(ctx context.Context, out io.Writer, layout Layout, source wire.UsageSource, q wire.UsageQuery) (wire.UsageReport, error) {
	report, err := wire.ReadUsageReport(ctx, timedUsage{source}, q)
	if err != nil {
		return report, err
	}
	whole := report.Tables[0].Usage
	if len(whole.UnknownNames) > 0 {
		return report, ErrUnknownName
	}
	header := []string{
		"counted by", "from (UTC)", "until (UTC)", "user", "name", "group", "agent", "server", "tool",
		"calls", "allowed", "denied", "failed", "asked for approval", "median (ms)", "95th percentile (ms)", "counts are",
	}
	if q.Unused {
		header = []string{"type", "server", "tool", "known since (UTC)", "no allowed call since (UTC)", "use", "notes"}
	}
	return report, write(out, layout, header, func(w *writer) error {
		for _, gap := range report.Gaps() {
			w.addNote("INCOMPLETE", gap)
		}
		for _, text := range report.Notes() {
			w.addNote("note", text)
		}
		if q.Unused {
			writeUnused(w, whole)
			return nil
		}
		for _, table := range report.Tables {
			writeUsageTable(w, table)
		}
		return nil
	})
}

// timedUsage gives each request its own timeout.
type timedUsage struct{ source wire.UsageSource }

func (t timedUsage) Usage(ctx context.Context, q wire.UsageQuery) (wire.Usage, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	return t.source.Usage(ctx, q)
}

func writeUsageTable(w *writer, t wire.UsageTable) {
	step := time.Duration(t.Step)
	end := t.Since.Add(time.Duration(len(t.Series)) * step)
	if t.By != "" {
		for _, g := range t.Groups {
			writeUsageRow(w, t.Usage, strings.ReplaceAll(t.By, "upstream", "server"), t.Since, end, g)
		}
		return
	}
	writeUsageRow(w, t.Usage, "total", t.Since, end, wire.UsageGroup{UsageFigures: t.Total})
	for i, figures := range t.Series {
		from := t.Since.Add(time.Duration(i) * step)
		writeUsageRow(w, t.Usage, "time", from, from.Add(step), wire.UsageGroup{UsageFigures: figures})
	}
}

// writeUsageRow keeps the counts plain numbers, so that a spreadsheet can add them. The query's filters fill in the names that the row
// lacks, because the file must be understood without the command that wrote it.
func writeUsageRow(w *writer, u wire.Usage, by string, from, until time.Time, g wire.UsageGroup) {
	filter := cmp.Or(u.Filter, &wire.UsageFilter{})
	cells := []string{
		by, formatTime(from), formatTime(until), cmp.Or(g.User, filter.User), g.UserName, cmp.Or(g.Group, filter.Group),
		cmp.Or(g.Agent, filter.Agent), cmp.Or(g.Upstream, filter.Upstream), cmp.Or(g.Tool, filter.Tool),
	}
	for _, count := range []uint64{g.Calls, g.Allowed, g.Denied, g.Failed, g.Asked} {
		cells = append(cells, strconv.FormatUint(count, 10))
	}
	exactness := "exact"
	if !u.IsExact() {
		exactness = "at least"
	}
	w.addRow(slices.Concat(cells, []string{formatMillis(time.Duration(g.P50)), formatMillis(time.Duration(g.P95)), exactness})...)
}

func writeUnused(w *writer, u wire.Usage) {
	for _, item := range u.Unused {
		kind, use := "server", "unused"
		if item.Tool != "" {
			kind = "tool"
		}
		if item.Uncertain != "" {
			use = "unknown"
		}
		w.addRow(kind, item.Upstream, item.Tool, formatTime(item.KnownSince), formatTime(u.Since), use, item.Uncertain)
	}
}
