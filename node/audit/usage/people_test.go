package usage

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func testGroups(user string, _ time.Time) ([]string, bool) {
	groups, known := map[string][]string{"ada": {"eng", "staff"}, `s"m`: {"staff"}}[user]
	return groups, known
}

// by attributes the audit records to the given user, and returns them.
func by(user string, records ...audit.Record) []audit.Record {
	for i := range records {
		records[i].User = user
	}
	return records
}

func countDenial(s *state, user, upstream string, at time.Time) {
	s.count(&entry{
		time: at, kind: []byte("use"), decision: []byte("denied"), agent: []byte("a"), user: []byte(user), upstream: []byte(upstream),
	}, at)
}

func TestCallsAreCountedByUserAndGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		repeated := by("ada", call("1", "a crm get", "ok", time.Minute)...)
		write(t, l, slices.Concat(
			by("ada", call("0", "a old get", "ok", 40*24*time.Hour)...), repeated[:1], repeated,
			by("ada", call("2", "b erp pay", "error", 2*time.Hour)...), by(`s"m`, denial("a crm get", "no")),
			by("zoe", call("3", "a crm get", "ok", 0)...), call("4", "b crm get", "ok", 0),
		)...)
		totals := run(t, l)
		for _, c := range []struct {
			q       Query
			want    string
			unknown uint64
		}{
			{Query{Period: "30d", By: "user"}, `3/1/0/1, ada 2/0/0/1, s"m 0/1/0/0, zoe 1/0/0/0`, 0},
			{Query{Period: "1h", By: "group"}, "2/1/0/0, staff 1/1/0/0, eng 1/0/0/0", 1},
			{Query{Period: "24h", By: "user,upstream", Filter: Names{Group: "eng"}}, "2/0/0/1, ada crm 1/0/0/0, ada erp 1/0/0/1", 1},
			{Query{Period: "24h", By: "group", Filter: Names{Upstream: "erp"}}, "1/0/0/1, eng 1/0/0/1, staff 1/0/0/1", 0},
			{Query{Period: "24h", By: "user", Filter: Names{Agent: "b"}}, "1/0/0/1, ada 1/0/0/1", 0},
			{Query{Period: "24h", Filter: Names{User: `s"m`}}, "0/1/0/0", 0},
		} {
			r, sum := report(t, totals, c.q)
			if got := describe(r, sum); got != c.want || r.GroupsUnknown != c.unknown || r.Incomplete || r.Problem != "" {
				t.Errorf("%+v: got %s and %d unknown (incomplete %t, problem %q), want %s and %d",
					c.q, got, r.GroupsUnknown, r.Incomplete, r.Problem, c.want, c.unknown)
			}
		}
		now := time.Now()
		totals.state.People.prune(now.AddDate(0, 0, 89))
		for of, want := range map[Callers]map[string]int64{{true, "ada", "t"}: {"ada": now.Unix() - 60}, {false, "b", "b"}: {"b": now.Unix()}} {
			if r, _ := report(t, totals, Query{Period: "30d", LastCallsOf: &of}); !maps.Equal(r.LastCalls, want) {
				t.Errorf("after 89 days the last calls of %+v are %v, want %v", of, r.LastCalls, want)
			}
		}
		if p := totals.state.People; !p.prune(now.AddDate(0, 0, 91)) || len(p.Users)+len(p.AgentsLastCall) > 0 {
			t.Errorf("after 91 days the totals hold %v and %v, want nobody, and a new file", p.Users, p.AgentsLastCall)
		}
	})
}

func TestUsageTotalsHaveSeparateSizeLimitsForUsersAndAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		totals := run(t, openLog(t, t.TempDir()))
		wants := func(q Query, denied uint64, incomplete bool) {
			t.Helper()
			q.Period = "1h"
			if r, sum := report(t, totals, q); sum.Denied != denied || r.Incomplete != incomplete {
				t.Errorf("%+v: got %d denials, incomplete %t; want %d, %t", q, sum.Denied, r.Incomplete, denied, incomplete)
			}
		}
		countDenial(totals.state, "quiet", "crm", time.Now())
		for i := range 100 {
			countDenial(totals.state, "noisy", fmt.Sprint(i), time.Now())
		}
		wants(Query{By: "user"}, 101, false)
		wants(Query{By: "upstream", Filter: Names{User: "noisy"}}, 100, true)
		wants(Query{By: "upstream", Filter: Names{User: "quiet"}}, 1, false)
		for i := range maxCallers {
			countDenial(totals.state, fmt.Sprint(i), "crm", time.Now())
		}
		wants(Query{By: "user"}, uint64(Periods()[0].maxUserCells+100-maxRoutes-1), true)
		wants(Query{By: "agent"}, maxCallers+101, false)
		if r, _ := report(t, totals, Query{Period: "30d", LastCallsOf: &Callers{}}); !strings.Contains(r.Problem, "more callers") {
			t.Errorf("the last calls have the problem %q, want that there were too many callers", r.Problem)
		}
		totals.peopleChanged = true
		rewriteAsRelease040(t, totals)
	})
}

// rewriteAsRelease040 simulates a downgrade: it saves the usage totals, and then reads and rewrites the file as release 0.4.0 would, which
// drops the per-user totals.
func rewriteAsRelease040(t *testing.T, totals *Totals) {
	t.Helper()
	const head = "sallyport usage 1\n"
	var old struct {
		Position audit.Position `cbor:"position"`
		Rings    [3][]struct {
			Number  int64               `cbor:"number"`
			Cells   map[string]*Figures `cbor:"cells"`
			ByAgent map[string]int      `cbor:"byAgent"`
		} `cbor:"rings"`
		Open map[uint64]bool `cbor:"open"`
	}
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(totals.save())
	path := filepath.Join(totals.log.Dir, fileName)
	data, err := os.ReadFile(path)
	check(err)
	check(cbor.Unmarshal([]byte(strings.TrimPrefix(string(data[:len(data)-sha256.Size]), head)), &old))
	data, err = cbor.Marshal(old)
	check(err)
	sum := sha256.Sum256(append([]byte(head), data...))
	check(os.WriteFile(path, slices.Concat([]byte(head), data, sum[:]), 0o600))
}

func TestUserTotalsAreRebuiltAfterAnOlderReleaseRewroteTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		write(t, l, by("ada", call("1", "a crm get", "ok", 0)...)...)
		before := New(l, nil, nil)
		// Count a denial in the usage totals without writing an audit record, as if retention had already deleted that record.
		countDenial(before.state, "ada", "crm", time.Now().Add(-48*time.Hour))
		if err := before.catchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		rewriteAsRelease040(t, before)
		before.load()
		if r, _ := report(t, before, Query{Period: "1h", By: "user"}); !strings.Contains(r.Problem, "still counting the users") {
			t.Errorf("right after the upgrade the problem is %q, want that the node is still counting users", r.Problem)
		}
		write(t, l, by("ada", call("2", "a crm get", "ok", 0)...)...)
		for _, start := range []string{"upgrade", "restart"} {
			totals := run(t, l)
			for q, want := range map[Query]string{
				{Period: "24h", By: "user"}: "2/0/0/0, ada 2/0/0/0", {Period: "30d", By: "agent"}: "2/1/0/0, a 2/1/0/0",
			} {
				if r, sum := report(t, totals, q); describe(r, sum) != want || r.Problem != "" {
					t.Errorf("%s, by %s: got %s (problem %q), want %s", start, q.By, describe(r, sum), r.Problem, want)
				}
			}
			if r, _ := report(t, totals, Query{Period: "30d", By: "user"}); !strings.Contains(r.Problem, "records are gone") {
				t.Errorf("%s: the problem of 30 days is %q, want that records are gone", start, r.Problem)
			}
		}
	})
}

func TestNodeWithoutPerUserTotalsIsReportedAsMissing(t *testing.T) {
	var members []cluster.Member
	for _, id := range []string{"bb", "a", "old"} {
		members = append(members, cluster.Member{Record: &raftfsm.Node{ID: id}})
	}
	ask := func(_ context.Context, node string, _ Query) (Report, error) {
		return Report{Series: []Figures{{Allowed: 1}}, HasPeople: node != "old", LastCalls: map[string]int64{"ada": int64(len(node))}}, nil
	}
	queries := []Query{{By: "user"}, {By: "group"}, {Filter: Names{User: "u"}}, {Filter: Names{Group: "g"}}, {LastCallsOf: &Callers{}}}
	for _, q := range queries {
		q.Period = "1h"
		m, _ := collect(t.Context(), members, ask, q, Periods()[0])
		if m.Series[0].Allowed != 2 || m.LastCalls["ada"] != 2 || !strings.Contains(m.Missing["old"], "upgraded") {
			t.Errorf("%+v: got %+v, want the figures of two nodes, and the old one missing", q, m)
		}
	}
}

// BenchmarkHundredThousandUsers times 30-day usage queries when every time bucket has as many per-user counters as it can store.
func BenchmarkHundredThousandUsers(b *testing.B) {
	groupsOf := func(user string, _ time.Time) ([]string, bool) { return []string{"staff", user[len(user)-2:]}, true }
	totals, now, n := New(openLog(b, b.TempDir()), groupsOf, slog.New(slog.DiscardHandler)), time.Now(), 0
	periods := Periods()
	for _, p := range slices.Backward(periods[:]) {
		for at := p.Start(now); at.Before(now); at = at.Add(p.Step) {
			for range p.maxUserCells {
				n++
				countDenial(totals.state, fmt.Sprintf("corp#%020d", n%100_000), fmt.Sprint("upstream-", n%3), at)
			}
		}
	}
	totals.state.People.prune(now)
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	file, err := cbor.Marshal(totals.state)
	b.Logf("the heap has %d MB, and the file %d MB (error %v)", memory.HeapAlloc/1e6, len(file)/1e6, err)
	for _, by := range []string{"user", "group"} {
		b.Run(by, func(b *testing.B) {
			for b.Loop() {
				totals.state.reportPeople(&Report{Series: make([]Figures, 30)}, &Query{By: by, Now: now}, Periods()[2], groupsOf)
			}
		})
	}
}
