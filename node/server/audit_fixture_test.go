package server

import (
	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// records searches the audit log on disk.
func (f *fixture) records(filter audit.Filter) (out []audit.Record) {
	f.t.Helper()
	if err := f.audit.Search(f.t.Context(), filter, func(r audit.Record) bool {
		out = append(out, r)
		return true
	}); err != nil {
		f.t.Errorf("search the audit: %v", err)
	}
	return out
}

// outcome waits for the audit record of a call's outcome, which the node writes only after it has sent the response.
func (f *fixture) outcome(id string) audit.Record {
	f.t.Helper()
	var found []audit.Record
	waitUntil(f.t, func() bool {
		found = f.records(audit.Filter{ID: id, Kind: string(auditrecord.KindOutcome)})
		return len(found) > 0
	})
	if len(found) > 0 {
		return found[0]
	}
	f.t.Fatalf("call %s has no outcome", id)
	return audit.Record{}
}
