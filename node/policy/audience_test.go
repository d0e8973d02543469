package policy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// drawCallerPolicy generates a random Cedar policy whose condition depends on the caller. Such policies reveal a cache that wrongly
// shares results between callers.
func drawCallerPolicy(t *rapid.T) string {
	pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "part") }
	return fmt.Sprintf("%s (principal%s, action, resource%s) %s { %s };", pick("permit", "forbid"),
		pick("", "", "", ` is User`, ` is Agent`, ` in Group::"corp#staff"`, ` in Role::"one"`, ` == User::"corp#ann"`),
		pick("", "", ` in Upstream::"crm"`, ` in Label::"team=eng"`), pick("when", "unless"),
		pick(`principal in Group::"corp#guests"`, `principal in [Role::"two", Group::"corp#guests"]`, `principal == User::"corp#bob"`,
			`principal != Agent::"B"`, `User::"corp#bob" == principal`, `principal is User in Role::"two"`, `principal is Agent`,
			`[Agent::"B", User::"corp#bob"].contains(principal)`, `principal has email && principal.email like "a*"`,
			`principal.hasTag("level") && principal.getTag("level") == "high"`, `context has onBehalfOf`,
			`context has onBehalfOf && context.onBehalfOf in Group::"corp#guests"`, `context.onBehalfOf.subject == "ann"`,
			`User::"corp#ann" has email`, `Agent::"B".hasTag("level")`, `{who: principal}.who == User::"corp#bob"`,
			`{all: context}.all.onBehalfOf == User::"corp#ann"`, `context.network.isLoopback()`, `context has network`,
			`context.era == "modern"`, `context.time.toTime() < duration("30m")`, `context.time < datetime("2030-01-01T00:20:00Z")`,
			`(if resource is Tool then principal else resource) in Role::"two"`))
}

func drawCaller(t *rapid.T) Request {
	pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "part") }
	r := Request{Agent: pick("A", "B", "C", raftfsm.AgentInteractive), AgentIndex: 1, User: pick("", "corp#ann", "corp#bob", "corp#eve")}
	if rapid.Bool().Draw(t, "agent was changed") {
		r.AgentIndex, r.Roles, r.Labels = 2, []string{"two"}, map[string]string{"level": "high"}
	}
	r.Network, _ = netip.ParseAddr(pick("", "127.0.0.1", "192.0.2.1"))
	if r.User == "" {
		return r
	}
	r.Email, r.Claims = pick("a@corp.example", "b@corp.example"), map[string]string{"level": pick("high", "low")}
	r.GroupsUnknown = pick("", "", "", "", "the directory is down")
	if r.GroupsUnknown == "" {
		r.Groups = rapid.SliceOfN(rapid.SampledFrom([]string{"corp#staff", "corp#guests", "corp#leads", "corp#other"}), 0, 3).Draw(t, "groups")
	}
	return r
}

func TestResultsCachedAcrossCallersEqualUncachedResults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "part") }
		s := newStore(t, nil)
		for name, labels := range map[string]map[string]string{"crm": nil, "eng-a": {"team": "eng"}} {
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, Labels: labels, Grant: raftfsm.GrantNone}})
		}
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Groups: []string{"corp#staff"}}})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "two", Users: []string{"corp#eve"}, Groups: []string{"corp#leads"}}})
		texts := rapid.SliceOfN(rapid.Custom(drawCallerPolicy), 1, 2).Draw(t, "policies about callers")
		texts = append(texts, rapid.SliceOfN(rapid.Custom(drawPolicy), 0, 2).Draw(t, "other policies")...)
		texts = append(texts, pick("", "permit (principal, action, resource);", "permit (principal is Agent, action, resource);"))
		s.put("p", strings.Join(texts, "\n"))
		e, listed := New(s), map[[3]string]bool{}
		for range 40 {
			r := drawCaller(t)
			r.Action, r.Upstream, r.Item, r.Era = "tools/call", pick("crm", "eng-a"), pick("get", "get", "put"), pick("modern", "modern", "legacy")
			r.Time = time.Date(2030, 1, 1, 0, rapid.SampledFrom([]int{10, 40, 70}).Draw(t, "minute"), 0, 0, time.UTC)
			uncached := r
			uncached.AgentIndex = 0
			if class, ok := e.ListClass(r); ok {
				key := [3]string{class, r.Upstream, r.Item}
				if earlier, isKnown := listed[key]; isKnown && earlier != e.MayList(uncached) {
					t.Fatalf("MayList(%+v) = %v, unlike for another request of its class", r, !earlier)
				}
				listed[key] = e.MayList(uncached)
			}
			questions := map[string]func(Request) bool{"MayList": e.MayList, "MayUse": e.MayUse, "MayUseSoon": e.MayUseSoon}
			if r.User != "" {
				questions["UserMayUseSoon"] = e.UserMayUseSoon
			}
			for name, ask := range questions {
				if got, want := ask(r), ask(uncached); got != want {
					t.Fatalf("%s(%+v) = %v, but %v without the cache", name, r, got, want)
				}
			}
		}
	})
}

const crowdUpstreams, crowdTools = 40, 10

// newCrowdEngine returns a policy engine with many upstreams, each of which lets one group call its get_* tools. The parameter more is the
// text of an additional Cedar policy, or empty.
func newCrowdEngine(t failer, more string) *Engine {
	s := newStore(t, nil)
	for i := range crowdUpstreams {
		name := fmt.Sprint("u", i)
		s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, Grant: raftfsm.GrantNone}})
		s.put(name, RulesToCedar([]raftfsm.PolicyRule{{Groups: []string{fmt.Sprint("corp#g", i%4)}, Tools: []string{name + "/get_*"}}}))
	}
	if more != "" {
		s.put("more", more)
	}
	return New(s)
}

// crowdMember returns a policy request from the nth test user. Each user is in ten groups, of which only four appear in policies.
func crowdMember(n int) Request {
	r := Request{Agent: raftfsm.AgentInteractive, AgentIndex: 1, User: fmt.Sprint("corp#person", n), Action: "tools/call"}
	for i := range 4 {
		r.Groups = append(r.Groups, fmt.Sprint("corp#g", (n+i)%4))
	}
	for i := range 6 {
		r.Groups = append(r.Groups, fmt.Sprint("corp#project", n+i))
	}
	return r
}

func TestUsersWithTheSamePoliciesShareCachedResults(t *testing.T) {
	const people = 50
	for more, want := range map[string]int{
		``: 1,
		`forbid (principal, action, resource) when { principal in Group::"corp#project0" && resource.name like "put*" };`: 2,
		`forbid (principal is User, action, resource in Upstream::"u1") when { principal.email like "*.test" };`:          1,
		`forbid (principal is User, action, resource in Upstream::"u0") when { principal.email like "*.test" };`:          people,
	} {
		e := newCrowdEngine(t, more)
		for n := range people {
			r := crowdMember(n)
			r.Upstream, r.Item = "u0", "get_a"
			if !e.MayList(r) {
				t.Fatalf("the tool is not listed for %s, with %s", r.User, more)
			}
		}
		if got := e.current.Load().listed.cache.Len(); got != want {
			t.Errorf("%d people needed %d decisions, want %d, with %s", people, got, want, more)
		}
	}
}

// MayUseSoon reports whether the policies could let a caller use an upstream within the next week.
func TestResultOfMayUseSoonIsCached(t *testing.T) {
	e := newCrowdEngine(t, `forbid (principal is User, action, resource) when { context.time > datetime("2029-01-01") };`)
	r := crowdMember(0)
	r.Upstream, r.Time = "u0", time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	cost := func(r Request) float64 {
		return testing.AllocsPerRun(5, func() {
			r.Time = r.Time.Add(time.Minute)
			if e.MayUseSoon(r) {
				t.Fatal("MayUseSoon is true, want false")
			}
		})
	}
	uncached := r
	uncached.AgentIndex = 0
	if got, cold := cost(r), cost(uncached); got > cold/10 {
		t.Errorf("MayUseSoon makes %v allocations when it is repeated, and %v at first: want a cached sample", got, cold)
	}
}

// BenchmarkListForManyPeople simulates 10,000 users who each list 400 tools. One iteration is one policy decision about whether a user may
// see a tool or use an upstream.
func BenchmarkListForManyPeople(b *testing.B) {
	var people []Request
	for n := range 10_000 {
		people = append(people, crowdMember(n))
	}
	var items [][2]string
	for i := range crowdUpstreams * crowdTools {
		items = append(items, [2]string{fmt.Sprint("u", i/crowdTools), fmt.Sprint("get_", i%crowdTools)})
	}
	for name, ask := range map[string]func(*Engine, Request) bool{"MayList": (*Engine).MayList, "MayUse": (*Engine).MayUse} {
		for how, agentIndex := range map[string]uint64{"uncached": 0, "shared": 1} {
			b.Run(name+"/"+how, func(b *testing.B) {
				e := newCrowdEngine(b, "")
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					r, item := people[i/len(items)%len(people)], items[i%len(items)]
					r.AgentIndex, r.Upstream, r.Item = agentIndex, item[0], item[1]
					if !ask(e, r) {
						b.Fatalf("%s is false for %s, want true", name, item)
					}
				}
			})
		}
	}
}
