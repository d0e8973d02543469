package spreadsheet

import (
	"context"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// auditPage keeps a response below the client's limit even if every record has arguments and a result.
const auditPage = 500

// AuditSource is the part of the admin API that Audit reads.
type AuditSource interface {
	SearchAudit(context.Context, client.AuditQuery) (wire.AuditList, error)
}

// AuditSummary says what an export holds and lacks. All fields but Rows and IsIncomplete are as in wire.AuditList.
type AuditSummary struct {
	Rows         int
	Missing      map[string]string
	Older        string
	UnknownNames []string
	// IsIncomplete is set if more is missing than the last records of removed nodes.
	IsIncomplete bool
}

// Audit writes the records that match a query, newest first, with each call and its outcome in one row. A Limit of 0 means all.
func Audit(ctx context.Context, out io.Writer, layout Layout, source AuditSource, query client.AuditQuery) (AuditSummary, error) {
	summary := AuditSummary{Missing: map[string]string{}}
	header, _ := auditRow(wire.AuditRecord{})
	limit := query.Limit
	query.Merge = true
	err := write(out, layout, header, func(w *writer) error {
		for limit == 0 || summary.Rows < limit {
			query.Limit = auditPage
			if limit > 0 {
				query.Limit = min(auditPage, limit-summary.Rows)
			}
			pageCtx, cancel := context.WithTimeout(ctx, pageTimeout)
			page, err := source.SearchAudit(pageCtx, query)
			cancel()
			if err != nil {
				return err
			}
			if len(page.UnknownNames) > 0 {
				summary.UnknownNames = page.UnknownNames
				return ErrUnknownName
			}
			summary.writePage(w, page)
			if page.Older == "" {
				return nil
			}
			query.Before = page.Older
		}
		summary.Older = query.Before
		return nil
	})
	return summary, err
}

// writePage names a missing node before the page's records, and so usually in the first row, where a reader sees it.
func (s *AuditSummary) writePage(w *writer, page wire.AuditList) {
	for _, node := range slices.Sorted(maps.Keys(page.Missing)) {
		s.IsIncomplete = s.IsIncomplete || !slices.Contains(page.LostEnds, node)
		if _, isNamed := s.Missing[node]; !isNamed {
			s.Missing[node] = page.Missing[node]
			w.addNote("INCOMPLETE", "records of node "+node+" are missing: "+page.Missing[node])
		}
	}
	for _, r := range slices.Backward(page.Records) {
		_, cells := auditRow(r)
		w.addRow(cells...)
	}
	s.Rows += len(page.Records)
}

// auditRow returns the names of the columns, and a record's cells.
func auditRow(r wire.AuditRecord) (header, cells []string) {
	notes := ""
	if r.ContentOmitted {
		notes = "The arguments or the result were left out, to save disk space or to keep them in the server's regions."
	} else if r.Masked {
		notes = "Secrets are masked in the arguments or the result."
	}
	for _, column := range [][2]string{
		{"time (UTC)", formatTime(r.Time)},
		{"kind", string(r.Kind)},
		{"user", r.User},
		{"name", r.UserName},
		{"agent", r.Agent},
		{"server", r.Upstream},
		{"method", r.Method},
		{"tool or item", r.Item},
		{"decision", r.Decision},
		{"status", r.Status},
		{"reason", r.Reason},
		{"error", r.Error},
		{"error code", r.Code},
		{"refusal", r.Refusal},
		{"policies", List(r.Policies)},
		{"duration (ms)", formatMillis(r.Took())},
		{"change", r.Change},
		{"subject", r.Subject},
		{"groups", List(r.Groups)},
		{"by", r.By},
		{"revision", r.Revision},
		{"approval", r.Approval},
		{"checks", List(r.Checks)},
		{"redactions", List(r.Redactions)},
		{"caller", r.Caller},
		{"delegation", List(r.Act)},
		{"address", r.Address},
		{"token id", r.Token},
		{"credential id", r.Credential},
		{"node", r.Node},
		{"id", r.ID},
		{"trace", r.Trace},
		{"records missing since (UTC)", formatTime(r.MissingSince)},
		{"arguments", string(r.Arguments)},
		{"result", string(r.Result)},
		{"notes", notes},
		{"earlier call", r.After},
		{"workload", r.Workload},
		{"claims", List(manifest.Claims(r.Claims).List())},
	} {
		header = append(header, column[0])
		cells = append(cells, column[1])
	}
	return header, cells
}

// formatTime omits the fraction of a second, with which Excel would show only minutes and seconds.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateTime)
}

// formatMillis writes a whole number, because the decimal separator differs between countries.
func formatMillis(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return strconv.FormatInt(d.Round(time.Millisecond).Milliseconds(), 10)
}
