package references

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Guards select upstreams by name, so a second upstream at the same URL can be without those of the first.

// ServerOf returns the form of an upstream's URL in which the usual spellings of one server are equal. It leaves out the query.
func ServerOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	origin := strings.Replace(raftfsm.Origin(address), ".:", ":", 1) // a host name may end in a dot
	return origin + strings.ToLower(path.Clean("/"+u.Path))
}

// IsSameServer reports whether two upstreams can send requests to the same URL. A REST API can send them to any URL below its own.
func IsSameServer(u, other *raftfsm.Upstream) bool {
	return overlaps(u, ServerOf(u.URL), other, ServerOf(other.URL))
}

// overlaps is IsSameServer for upstreams whose ServerOf is known.
func overlaps(u *raftfsm.Upstream, own string, other *raftfsm.Upstream, others string) bool {
	return own == others || (u.IsREST() && isBelow(others, own)) || (other.IsREST() && isBelow(own, others))
}

// isBelow compares two results of ServerOf.
func isBelow(server, base string) bool {
	rest, ok := strings.CutPrefix(server, strings.TrimSuffix(base, "/"))
	return ok && strings.HasPrefix(rest, "/")
}

// MayReach reports whether u may be the same server as another upstream. A sealed part of its path could spell any other path at its host.
func MayReach(u, other *raftfsm.Upstream) bool {
	if len(u.PathKeys) > 0 {
		return ServerOf(raftfsm.Origin(u.URL)) == ServerOf(raftfsm.Origin(other.URL))
	}
	return IsSameServer(u, other)
}

// Loss lists the central guards that one upstream has, and another at the same URL lacks.
type Loss struct {
	Upstream string
	Guards   []string
}

// String names the upstream and its guards.
func (l Loss) String() string {
	return fmt.Sprintf("the same server as %s, but without %s", l.Upstream, strings.Join(l.Guards, ", "))
}

// LostGuards returns the first loss of u against the other upstreams of v at its URL, or against the former ones. It returns nil if there
// is none. u need not be in v.
func LostGuards(v raftfsm.View, u *raftfsm.Upstream, former []*raftfsm.Upstream) *Loss {
	x := newIndex(v)
	twins := slices.DeleteFunc(slices.Clone(x.upstreams()), func(other *raftfsm.Upstream) bool { return !MayReach(u, other) })
	return x.lostGuards(u, slices.Concat(twins, former))
}

func (x *index) lostGuards(u *raftfsm.Upstream, twins []*raftfsm.Upstream) *Loss {
	var kept map[string]bool
	for _, twin := range twins {
		if twin.Name == u.Name {
			continue
		}
		if kept == nil {
			kept = map[string]bool{}
			for _, g := range x.guardsOf(u) {
				for _, key := range g.keys {
					kept[key] = true
				}
			}
			kept[pinKey] = u.Pin
		}
		var lost []string
		for _, g := range x.guardsOf(twin) {
			if !slices.ContainsFunc(g.keys, func(key string) bool { return kept[key] }) && !slices.Contains(lost, g.name) {
				lost = append(lost, g.name)
			}
		}
		if lost != nil {
			return &Loss{twin.Name, lost}
		}
	}
	return nil
}

// guard is a protection of one upstream. Another upstream has it too if a guard of its own has one of the same keys.
type guard struct {
	name string
	keys []string
}

const (
	pinKey   = "pin"
	stopName = "its emergency stop"
)

// isCentral reports whether no team may change a resource.
func (x *index) isCentral(k manifest.Kind, name string) bool {
	return !manifest.Controls(x.view, manifest.Owner(x.view, k, name), k, name)
}

// guardsOf returns the central guards of an upstream.
func (x *index) guardsOf(u *raftfsm.Upstream) []guard {
	if known, ok := x.guards[u]; ok {
		return known
	}
	var found []guard
	if kind, _ := x.view.Stopped(u.Name); kind == raftfsm.RevokeUpstream {
		found = append(found, guard{stopName, []string{"stop"}})
	}
	if u.Pin && x.isCentral(manifest.KindUpstream, u.Name) {
		found = append(found, guard{"its review of tools", []string{pinKey}})
	}
	if mode := u.Recording.ModeAt(time.Now()); mode != "" {
		found = append(found, guard{"its recording", []string{"record " + string(mode)}})
	}
	for _, f := range x.forbids() {
		name, _, _ := strings.Cut(f.ID, "#")
		canMatch, singlesOut := f.Reach(u)
		if canMatch {
			found = append(found, guard{"policy/" + name, []string{"matches " + f.ID, "matches " + f.TextFor(u.Name)}})
		}
		if singlesOut {
			found = append(found, guard{"policy/" + name, []string{"names " + f.ID, "names " + f.TextFor(u.Name)}})
		}
		if f.Remembers(u) {
			found = append(found, guard{"policy/" + name, []string{"remembers " + f.ID}})
		}
	}
	for r := range x.view.Redactions() {
		if tools := selectedTools(u.Name, r.Upstreams, r.Tools); tools != nil && x.isCentral(manifest.KindRedaction, r.Name) {
			effect := fmt.Sprintf("%q %q %t %q %q %q %s", r.Agents, r.Groups, r.Arguments, r.Fields, r.Classes, r.Patterns, r.Action)
			found = appendByTool(found, "redaction/"+r.Name, effect, tools)
		}
	}
	for c := range x.view.Checks() {
		if !c.Shadow {
			effect := fmt.Sprintf("%q %q %t %q", c.Agents, c.Groups, c.Results, c.URL)
			found = appendByTool(found, "check/"+c.Name, effect, selectedTools(u.Name, c.Upstreams, c.Tools))
		}
	}
	x.guards[u] = found
	return found
}

func appendByTool(found []guard, name, effect string, tools []string) []guard {
	for _, tool := range tools {
		found = append(found, guard{name, []string{effect + " " + tool}})
	}
	return found
}

// selectedTools returns the names and patterns of an upstream's tools to which a redaction or check with these lists applies.
func selectedTools(upstream string, upstreams, tools []string) (selected []string) {
	if len(upstreams) > 0 && !slices.Contains(upstreams, upstream) {
		return nil
	}
	if len(tools) == 0 {
		return []string{"*"}
	}
	for _, name := range tools {
		if pattern, tool, isQualified := toolname.Split(name); !isQualified {
			selected = append(selected, name)
		} else if toolname.Match(pattern, upstream) {
			selected = append(selected, tool)
		}
	}
	return selected
}

func (x *index) centralForbids() (all []policy.Prohibition) {
	for p := range x.view.Policies() {
		if forbids := policy.Forbids(p); forbids != nil && x.isCentral(manifest.KindPolicy, p.Name) {
			all = append(all, forbids...)
		}
	}
	return all
}

func (x *index) upstreamsByServer() map[string][]*raftfsm.Upstream {
	servers := map[string][]*raftfsm.Upstream{}
	for _, u := range x.upstreams() {
		server := ServerOf(u.URL)
		servers[server] = append(servers[server], u)
	}
	return servers
}

// representativesOf returns up to two of a server's upstreams for each distinct set of guards, which avoids comparing every pair.
// One would not be enough, because lostGuards skips the stored version of the upstream that is being edited.
func (x *index) representativesOf(server string) []*raftfsm.Upstream {
	twins := x.servers()[server]
	if len(twins) < 2 {
		return twins // looking up guards would parse every stored forbid
	}
	if known, ok := x.representatives[server]; ok {
		return known
	}
	isStopped := func(twin *raftfsm.Upstream) bool { _, ok := x.view.Stopped(twin.Name); return ok }
	if i := slices.IndexFunc(twins, isStopped); i >= 0 {
		twins = slices.Concat(twins[i:i+1], twins[:i], twins[i+1:]) // only the first loss is reported
	}
	var chosen []*raftfsm.Upstream
	seen := map[string]int{}
	for _, twin := range twins {
		guards := fmt.Sprintf("%q", x.guardsOf(twin))
		seen[guards]++
		if seen[guards] <= 2 {
			chosen = append(chosen, twin)
		}
	}
	x.representatives[server] = chosen
	return chosen
}

// nestedWith returns the upstreams at other URLs that are the same server as u, because one of the two is a REST API.
func (x *index) nestedWith(u *raftfsm.Upstream) (nested []*raftfsm.Upstream) {
	own := ServerOf(u.URL)
	candidates := x.restAPIs()
	if u.IsREST() {
		candidates = x.upstreams()
	}
	for _, other := range candidates {
		if server := x.serverOf(other); server != own && overlaps(u, own, other, server) {
			nested = append(nested, other)
		}
	}
	return nested
}

// serverOf remembers ServerOf, which is too slow for every pair of upstreams.
func (x *index) serverOf(u *raftfsm.Upstream) string {
	server, ok := x.serverByUpstream[u]
	if !ok {
		server = ServerOf(u.URL)
		x.serverByUpstream[u] = server
	}
	return server
}

// secondName reports an upstream that lacks a guard of another at its URL. Administrators may well give one server two names with different
// rules, so for their upstreams this is a note, unless it gets round an emergency stop.
func (x *index) secondName(u *raftfsm.Upstream) (w Warning, found bool) {
	loss := x.lostGuards(u, slices.Concat(x.representativesOf(ServerOf(u.URL)), x.nestedWith(u)))
	if loss == nil {
		return w, false
	}
	return Warning{
		Kind: manifest.KindUpstream, Name: u.Name, Pointer: "/spec/url",
		Message: "is " + loss.String() + ": extend those to this server, or delete it",
		IsNote:  x.isCentral(manifest.KindUpstream, u.Name) && !slices.Contains(loss.Guards, stopName),
	}, true
}
