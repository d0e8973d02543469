package usage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func countRecords(t *testing.T, search Search, q Query) (m Merged, figures string) {
	t.Helper()
	q.Now = time.Now()
	m, err := CountRecords(t.Context(), search, q)
	if err != nil {
		t.Fatal(err)
	}
	var sum Figures
	for _, f := range m.Series {
		sum.Add(&f)
	}
	return m, describe(m.Report, sum)
}

func TestSearchAndTotalsAgreeAboutRandomCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		pick := func(names ...string) string { return names[random.IntN(len(names))] }
		l := openLog(t, t.TempDir())
		for i := range 120 {
			names := pick("a ", "b ") + pick("crm ", "crm-eu ", "erp ") + pick("get", "get_all", "pay")
			records := call(fmt.Sprint(i), names, pick("ok", "tool_error"), time.Duration(random.IntN(40))*12*time.Hour)
			switch pick("plain", "plain", "repeated", "denied", "prompt") {
			case "repeated":
				records = []audit.Record{records[0], records[0], records[1]}
			case "denied":
				records = []audit.Record{denial(names, "no; 7 more refused calls are not recorded one by one")}
			case "prompt":
				records[0].Method, records[1].Method = "prompts/get", "prompts/get"
			}
			write(t, l, by(pick("ada", "bob"), records...)...)
		}
		totals := run(t, l)
		for _, p := range QueryPeriods() {
			for _, filter := range []Names{{}, {Upstream: "crm", Tool: "get"}, {Tool: "get*"}, {Upstream: "crm*"}, {Agent: "a", Tool: "*"}} {
				q := Query{Period: p.Name, Filter: filter, By: "agent,tool"}
				want := describe(report(t, totals, q))
				if _, got := countRecords(t, l.Search, q); got != want || got == "0/0/0/0" {
					t.Errorf("%+v: the search counts %s and the totals %s, want the same calls, and some", q, got, want)
				}
			}
		}
	})
}

func TestWeekHasTodayAndTheSixDaysBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		for day := range 9 {
			write(t, l, by("ada", call(fmt.Sprint(day), "a crm get", "ok", time.Duration(day)*24*time.Hour)...)...)
		}
		totals := run(t, l)
		for _, by := range []string{"tool", "user"} {
			r, sum := report(t, totals, Query{Period: "7d", By: by, Filter: Names{Upstream: "c*"}})
			if len(r.Series) != 7 || len(r.Groups) != 1 || r.Groups[0].Allowed != 7 {
				t.Errorf("by %s: got %s in %d intervals, want 7 calls in 7", by, describe(r, sum), len(r.Series))
			}
		}
	})
}

func TestSearchCountsEachRecordOnceAcrossPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		for i := range searchPage + 10 {
			r := denial("a crm get", "no")
			r.Time = r.Time.Add(-time.Hour + time.Duration(i/20)*time.Second) // a page ends among records of the same time
			write(t, l, by("ada", r)...)
		}
		if _, got := countRecords(t, l.Search, Query{Period: "7d", By: "tool"}); got != "0/5010/0/0, crm get 0/5010/0/0" {
			t.Errorf("got %s, want 5010 denials", got)
		}
	})
}

func TestSlowSearchStopsAndSaysWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		write(t, l, by("ada", call("1", "a crm get", "ok", 48*time.Hour)...)...)
		write(t, l, by("ada", call("2", "a crm get", "ok", time.Hour)...)...)
		slow := func(ctx context.Context, f audit.Filter, yield func(audit.Record) bool) error {
			select {
			case <-time.After(7 * time.Second):
			case <-ctx.Done():
			}
			return errors.Join(l.Search(t.Context(), f, yield), audit.MissingError{"n2": errors.New("the node has stopped")})
		}
		began := time.Now()
		m, got := countRecords(t, slow, Query{Period: "30d", Filter: Names{Tool: "get"}})
		if reach := began.Sub(m.CountedSince); got != "1/0/0/0" || reach != 24*time.Hour || time.Since(began) != 10*time.Second {
			t.Errorf("after %s the search has %s for the last %s, want one call for 24h after 10s", time.Since(began), got, reach)
		}
		if m.Missing["n2"] == "" {
			t.Errorf("the missing nodes are %v, want n2", m.Missing)
		}
	})
}

func TestNodeThatTakesAPatternLiterallyIsReportedAsMissing(t *testing.T) {
	members := []cluster.Member{{Record: &raftfsm.Node{ID: "old"}, Health: "alive"}}
	ask := func(context.Context, string, Query) (Report, error) { return Report{}, nil }
	for tool, want := range map[string]int{"get": 0, "get*": 1} {
		if m, _ := collect(t.Context(), members, ask, Query{Filter: Names{Tool: tool}}, Periods()[0]); len(m.Missing) != want {
			t.Errorf("%s: the missing nodes are %v, want %d", tool, m.Missing, want)
		}
	}
}
