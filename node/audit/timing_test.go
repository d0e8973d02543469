package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestSearchSplitsCallDurationIntoGatewayTimeAndServerTime(t *testing.T) {
	l := open(t, t.TempDir())
	began := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		id, method, approval string
		// The field uses lists the times at which the call was sent upstream. The fields ended and took are the call's end time and duration.
		// All are in seconds.
		uses        []time.Duration
		ended, took time.Duration
	}{
		{"server", "tools/call", "", []time.Duration{1}, 300, 300},
		{"gateway", "tools/call", "ap", []time.Duration{4}, 5, 5},
		{"repeated", "tools/call", "", []time.Duration{1, 3}, 5, 5},
		{"clock-back", "tools/call", "", []time.Duration{1}, -20, 5},
		{"clock-ahead", "tools/call", "", []time.Duration{1}, 20, 5},
		{"no-use", "tools/call", "", nil, 5, 5},
		{"quick", "tools/call", "", []time.Duration{1}, 2, 2},
		{"stream", "GET", "", []time.Duration{0}, 60, 60},
	} {
		began = began.Add(time.Hour)
		for _, used := range c.uses {
			at := began.Add(used * time.Second)
			l.mustAppend(t, Record{
				Time: at, ID: c.id, Kind: auditrecord.KindUse, Decision: auditrecord.Allowed, Method: c.method,
				Approval: c.approval,
			})
		}
		micros := (c.took * time.Second).Microseconds()
		l.mustAppend(t, Record{
			Time: began.Add(c.ended * time.Second), ID: c.id, Kind: auditrecord.KindOutcome, Method: c.method, Status: "ok", Micros: micros,
		})
	}
	l.mustAppend(t, Record{
		Time: began.Add(time.Hour), ID: "refused", Kind: auditrecord.KindUse, Decision: auditrecord.Denied,
		Method: "tools/call", Micros: 3e6,
	})
	const slow = "server 1s+4m59s, gateway 4s+1s ap, repeated 1s+4s, clock-back 5s+0s, clock-ahead 0s+5s, "
	for want, f := range map[string]Filter{
		slow + "no-use 0s+0s, refused 3s+0s":                {SlowerThan: 2 * time.Second, Limit: 20},
		"server 1s+4m59s":                                   {SlowerThan: time.Minute, Limit: 1},
		slow + "quick 1s+1s, stream 0s+1m0s, refused 3s+0s": {Merge: true, Limit: 20},
		"repeated 1s+4s":                                    {ID: "repeated", Kind: string(auditrecord.KindOutcome), Limit: 20},
	} {
		var found []Record
		err := l.Search(t.Context(), f, func(r Record) bool { found = append(found, r); return true })
		var rows []string
		for _, r := range auditrecord.MergeCalls(found) {
			rows = append(rows, strings.TrimSpace(fmt.Sprintf("%s %s+%s %s", r.ID, r.InGateway(), r.AtServer(), r.Approval)))
		}
		if got := strings.Join(rows, ", "); err != nil || got != want {
			t.Errorf("%+v: got %q (error %v), want %q", f, got, err, want)
		}
	}
}
