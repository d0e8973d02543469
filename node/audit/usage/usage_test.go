package usage

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func openLog(t testing.TB, dir string) *audit.Log {
	t.Helper()
	l, err := audit.Open(audit.Config{Dir: dir, Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// run starts a goroutine that computes usage totals from the audit log until the test finishes. It must be called inside synctest.Test.
func run(t *testing.T, l *audit.Log) *Totals {
	totals := New(l, testGroups, slog.New(slog.DiscardHandler))
	go totals.Run(t.Context())
	t.Cleanup(synctest.Wait)
	synctest.Wait()
	return totals
}

func write(t testing.TB, l *audit.Log, records ...audit.Record) {
	t.Helper()
	for _, r := range records {
		if err := l.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
}

// call returns the two audit records of an allowed tool call that took 20 ms. The parameter names has the form "AGENT UPSTREAM TOOL".
func call(id, names, status string, ago time.Duration) []audit.Record {
	n := strings.SplitN(names, " ", 3)
	use := audit.Record{Time: time.Now().Add(-ago), ID: id, Agent: n[0], Upstream: n[1], Method: "tools/call", Item: n[2]}
	outcome := use
	use.Kind = auditrecord.KindUse
	use.Decision = auditrecord.Allowed
	use.Policies = []string{"a]", `b"`}
	use.Arguments = json.RawMessage(`{"x":1,"agent":"other","decision":"denied","status":"error"}`)
	outcome.Kind = auditrecord.KindOutcome
	outcome.Status = status
	outcome.Micros = 20_000
	return []audit.Record{use, outcome}
}

func denial(names, reason string) audit.Record {
	r := call("d", names, "", 0)[0]
	r.Decision = auditrecord.Denied
	r.Reason = reason
	r.Arguments = nil
	return r
}

func report(t *testing.T, totals *Totals, q Query) (r Report, sum Figures) {
	t.Helper()
	q.Now = time.Now()
	r, err := totals.Report(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Series {
		sum.Add(&f)
	}
	return r, sum
}

// describe formats a usage report for comparison: first the total and then each row, with counts in the form "allowed/denied/asked/failed".
func describe(r Report, sum Figures) string {
	counts := func(f Figures) string { return fmt.Sprintf("%d/%d/%d/%d", f.Allowed, f.Denied, f.Asked, f.Failed) }
	parts := []string{counts(sum)}
	for _, g := range r.Groups {
		parts = append(parts, strings.Join(strings.Fields(g.Group+" "+g.User+" "+g.Agent+" "+g.Upstream+" "+g.Tool+" "+counts(g.Figures)), " "))
	}
	return strings.Join(parts, ", ")
}

func TestUsageTotalsMatchTheCallsInTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		totals := run(t, l)
		repeated, list, read := call("1", "a crm get", "ok", 0), call("2", "a crm ", "error", 0), call("3", "b crm file:///secret", "ok", 0)
		list[0].Method = "tools/list"
		list[1].Method = "tools/list"
		read[0].Method = "resources/read"
		read[1].Method = "resources/read"
		asked := denial("b erp pay", "")
		asked.Decision = auditrecord.Asked
		write(t, l, slices.Concat(
			repeated[:1], repeated, list, read, call("4", `a crm "é\`, "tool_error", 0), call("5", "b erp pay", "cancelled", 2*time.Hour),
			call("6", "b erp pay", "upstream_error", 72*time.Hour), call("7", "b erp pay", "ok", 31*24*time.Hour),
			call("8", "b erp pay", "ok", -365*24*time.Hour),
			[]audit.Record{
				asked, denial("a erp pay", "no; 7 more refused calls are not recorded one by one"),
				denial("a  ", "2 more refused calls are not recorded one by one"),
				{Kind: auditrecord.KindAdmin, Decision: auditrecord.Denied},
			},
		)...)
		for _, c := range []struct {
			q    Query
			want string
		}{
			{Query{Period: "1h", By: "agent"}, "3/10/1/1, a 2/10/0/1, b 1/0/1/0"},
			{Query{Period: "24h", By: "upstream"}, "4/10/1/1, erp 1/8/1/0, crm 3/0/0/1"},
			{Query{Period: "30d", By: "tool"}, `5/10/1/2, erp pay 2/8/1/1, crm "é\ 1/0/0/1, crm get 1/0/0/0`},
			{Query{Period: "30d", By: "agent,upstream", Filter: Names{Agent: "b"}}, "3/0/1/1, b erp 2/0/1/1, b crm 1/0/0/0"},
			{Query{Period: "1h", Filter: Names{Tool: `"é\`}}, "1/0/0/1"},
		} {
			r, sum := report(t, totals, c.q)
			if got := describe(r, sum); got != c.want || r.Incomplete || r.Problem != "" {
				t.Errorf("%+v: got %s (incomplete %t, problem %q), want %s", c.q, got, r.Incomplete, r.Problem, c.want)
			}
			if got := sum.Quantile(.5); got < 17400*time.Microsecond || got > 22600*time.Microsecond {
				t.Errorf("%+v: the median is %s, want 20 ms within 13%%", c.q, got)
			}
		}
		time.Sleep(59 * time.Minute)
		if r, _ := report(t, totals, Query{Period: "1h"}); r.Series[0].Allowed != 3 {
			t.Errorf("after 59 minutes the first interval has %d allowed calls, want 3", r.Series[0].Allowed)
		}
		time.Sleep(2 * time.Minute)
		write(t, l, call("9", "a crm get", "ok", 0)...)
		if got := describe(report(t, totals, Query{Period: "1h"})); got != "1/0/0/0" {
			t.Errorf("after 61 minutes and another call, the hour has %s, want 1/0/0/0", got)
		}
	})
}

func TestUsageTotalsAreLoadedAfterARestartOrRebuiltIfTheirFileIsUnusable(t *testing.T) {
	laterFormat := func([]byte) []byte {
		body := []byte("sallyport usage 2\nnew")
		sum := sha256.Sum256(body)
		return append(body, sum[:]...)
	}
	for name, c := range map[string]struct {
		// The function change turns the saved totals file into what the node finds at its restart. It returns nil to delete the file.
		change func(saved []byte) []byte
		want   uint64
	}{
		// The test makes two calls, and erases the first one's audit record after the totals are saved. So a count of 2 means that the saved
		// totals were used, and 1 that they were rebuilt from the audit log.
		"kill -9":      {func(saved []byte) []byte { return saved }, 2},
		"missing":      {func([]byte) []byte { return nil }, 1},
		"truncated":    {func(saved []byte) []byte { return saved[:20] }, 1},
		"flipped bit":  {func(saved []byte) []byte { saved[len(saved)/2] ^= 1; return saved }, 1},
		"later format": {laterFormat, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			l, path := openLog(t, dir), filepath.Join(dir, fileName)
			write(t, l, call("1", "a crm get", "ok", 0)...)
			run(t, l)
			saved, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			write(t, l, call("2", "a crm get", "ok", 0)...)

			after := t.TempDir()
			segment := l.End().Segment + ".jsonl"
			text, err := os.ReadFile(filepath.Join(dir, segment))
			text = []byte(strings.Replace(string(text), "tools/call", "tools/xxxx", 1))
			err = errors.Join(err, os.WriteFile(filepath.Join(after, segment), append(text, `{"time":"20`...), 0o600))
			if saved = c.change(saved); saved != nil {
				err = errors.Join(err, os.WriteFile(filepath.Join(after, fileName), saved, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			l = openLog(t, after)
			write(t, l, denial("a crm get", "no"))
			totals := run(t, l)
			if r, sum := report(t, totals, Query{Period: "1h"}); sum.Allowed != c.want || sum.Denied != 1 || r.Problem != "" {
				t.Errorf("%s: got %s (problem %q), want %d allowed and 1 denied", name, describe(r, sum), r.Problem, c.want)
			}
		})
	}
}

func TestUsageReportWarnsOfUnfinishedCountingAndCorruptSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := openLog(t, dir)
		write(t, l, call("1", "a crm get", "ok", 0)...)
		if err := os.WriteFile(filepath.Join(dir, "19991231T000000.000000000.jsonl.gz"), []byte("this is not gzip"), 0o600); err != nil {
			t.Fatal(err)
		}
		if r, _ := report(t, New(l, nil, nil), Query{Period: "1h"}); !strings.Contains(r.Problem, "still counting") {
			t.Errorf("before counting, the problem is %q, want that the node is still counting", r.Problem)
		}
		totals := run(t, l)
		if r, sum := report(t, totals, Query{Period: "1h"}); sum.Allowed != 1 || !strings.Contains(r.Problem, "19991231") {
			t.Errorf("got %d calls and the problem %q, want 1 call and the name of the corrupt file", sum.Allowed, r.Problem)
		}
	})
}

func TestUsageTotalsLimitTheNumberOfDistinctNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		totals := run(t, openLog(t, t.TempDir()))
		count := func(agent, upstream, tool string) {
			totals.state.count(&entry{
				time: time.Now(), kind: []byte("use"), decision: []byte("denied"), method: []byte("tools/call"),
				agent: []byte(agent), upstream: []byte(upstream), item: []byte(tool),
			}, time.Now())
		}
		for i := range 2000 {
			count("noisy", "crm", fmt.Sprint(i))
			count("", fmt.Sprint(i), "")
		}
		count("noisy", "crm", strings.Repeat("x", 1000))
		count("quiet", "crm", "get")
		for _, c := range []struct {
			q          Query
			want       string
			incomplete bool
		}{
			{Query{By: "agent,upstream"}, "0/4002/0/0, noisy crm 0/2001/0/0, quiet crm 0/1/0/0", false},
			{Query{By: "tool", Filter: Names{Agent: "quiet"}}, "0/1/0/0, crm get 0/1/0/0", false},
			{Query{Filter: Names{Agent: "noisy", Tool: "1999"}}, "0/0/0/0", true},
		} {
			c.q.Period = "1h"
			if r, sum := report(t, totals, c.q); describe(r, sum) != c.want || r.Incomplete != c.incomplete {
				t.Errorf("%+v: got %s, incomplete %t; want %s, %t", c.q, describe(r, sum), r.Incomplete, c.want, c.incomplete)
			}
		}
		for i := range 15_000 {
			count(fmt.Sprint(i), fmt.Sprint(i), fmt.Sprint(i))
		}
		for i, p := range Periods() {
			for _, in := range totals.state.Rings[i] {
				if limit := p.maxKeys*3/2 + 2; len(in.Cells) > limit || len(in.ByAgent) > limit {
					t.Errorf("an interval of %s has %d keys and %d agents, want at most %d", p.Name, len(in.Cells), len(in.ByAgent), limit)
				}
			}
			if r, sum := report(t, totals, Query{Period: p.Name, By: "agent"}); sum.Denied != 19_002 || !r.Incomplete {
				t.Errorf("%s has %d denials, incomplete %t; want all 19002, and incomplete groups", p.Name, sum.Denied, r.Incomplete)
			}
		}
	})
}

func TestCollectMergesNodeReportsAndListsUnreachableNodes(t *testing.T) {
	member := func(id, health string) cluster.Member {
		return cluster.Member{Record: &raftfsm.Node{ID: id}, Health: health}
	}
	members := []cluster.Member{member("a", "alive"), member("b", "alive"), member("down", "dead"), member("silent", "suspect")}
	all, down := collect(t.Context(), members, func(_ context.Context, node string, _ Query) (Report, error) {
		if node == "silent" {
			return Report{}, context.DeadlineExceeded
		}
		one := Figures{Allowed: 1}
		r := Report{Series: []Figures{one}, Groups: []Group{{Names{Agent: "both"}, one}, {Names{Agent: node}, one}}}
		if node == "b" {
			r.limitGroups(30)
		}
		return r, nil
	}, Query{}, Periods()[1])
	m := all.merged()
	if got, want := describe(m.Report, m.Series[0]), "2/0/0/0, both 2/0/0/0, a 1/0/0/0"; got != want || !m.Incomplete {
		t.Errorf("got %s, incomplete %t; want %s, incomplete", got, m.Incomplete, want)
	}
	if got := nodesOf(down); fmt.Sprint(got) != "[down silent]" {
		t.Errorf("missing: %v, want down and silent", m.Missing)
	}
}

// logLines returns the lines that the audit log writes for records.
func logLines(t testing.TB, records []audit.Record) (lines [][]byte) {
	l := openLog(t, t.TempDir())
	write(t, l, records...)
	if _, err := l.ReadLines(t.Context(), audit.Position{}, func(line []byte, _ audit.Position) error {
		lines = append(lines, slices.Clone(line))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return lines
}

func TestCountingUsageAllocatesNothing(t *testing.T) {
	lines := logLines(t, by("ada", call("1", "a crm get", "ok", 0)...))
	s := newState(audit.Position{})
	now := time.Now()
	var e entry
	allocations := testing.AllocsPerRun(100, func() {
		for _, line := range lines {
			if !e.parse(line) {
				t.Fatalf("cannot parse %s", line)
			}
			s.count(&e, now)
		}
	})
	if allocations != 0 {
		t.Errorf("counting a call allocates %v times, want 0", allocations)
	}
}

// FuzzParse checks that parsing and counting an arbitrary audit log line never panics, and that any tool name
// survives encoding and parsing.
func FuzzParse(f *testing.F) {
	for _, line := range logLines(f, call("1", `a crm \"`, "ok", 0)) {
		f.Add(string(line))
	}
	f.Add(`{"time":"2026-01-01T00:00:00Z","act":["a",}`)
	f.Fuzz(func(t *testing.T, text string) {
		var e entry
		if e.parse([]byte(text)) {
			newState(audit.Position{}).count(&e, e.time)
		}
		name := strings.ToValidUTF8(text, "")
		line, err := json.Marshal(audit.Record{Time: time.Now(), Act: []string{name}, Item: name, Status: "ok"})
		if err != nil || !e.parse(line) || splitKey(string(e.item))[0] != name || string(e.status) != "ok" {
			t.Errorf("parsing %s gave the item %q and the status %q (error %v), want %q and ok", line, e.item, e.status, err, name)
		}
	})
}

func TestDeniedListsAndStreamsDoNotCountAsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		totals := run(t, l)
		denials := audit.NewDenials()
		deny := func(method string) {
			r := denial("a crm get", "no")
			r.User = "ada"
			r.Method = method
			if reason, ok := denials.Count(audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: "a"}, &r); ok {
				r.Reason = reason
				write(t, l, r)
			}
		}
		for range 150 { // enough for some denials to be only summarized
			deny("tools/list")
			deny("subscriptions/listen")
		}
		deny("tools/call")
		write(t, l, denials.Sweep(time.Now().Add(time.Minute))...)
		if got, want := describe(report(t, totals, Query{Period: "1h", By: "user"})), "0/1/0/0, ada 0/1/0/0"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
