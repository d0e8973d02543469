package manifest

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// KindInfo describes a kind to the code that handles all kinds alike.
type KindInfo struct {
	Kind Kind
	// Example is the YAML of a small spec.
	Example string
	// IsGuard says that every resource of the kind exists only to restrict calls.
	IsGuard bool
	// Columns are the kind's own headings in a listing, and Cells returns their values.
	Columns []string
	Cells   func(Resource) []string

	New func() Resource
	// All and Find return stored resources without their status. index is the record's EditIndex, or 0 if there is no record.
	All  func(raftfsm.View) iter.Seq[Resource]
	Find func(v raftfsm.View, name string) (r Resource, index uint64)
	// IsByHand reports whether a resource exists and has raftfsm.Meta.ByHand.
	IsByHand func(v raftfsm.View, name string) bool
	// Put returns the command that stores a resource without its secrets, and the resource as it will then read.
	Put func(r Resource, now int64) (raftfsm.Command, Resource)
	// StoredFits is Fits for the stored resource of that name, whatever callers it names. It returns nil if there is none.
	StoredFits func(v raftfsm.View, t *raftfsm.Team, name string) Problems

	fits func(*raftfsm.Team, Resource) Problems
}

// kinds describes every kind, in the order in which they are applied: a kind comes before the kinds that refer to it.
var kinds = []KindInfo{
	describe(KindInfo{Kind: KindCluster, Example: "publicURL: https://gateway.example", Columns: []string{"PUBLIC URL", "NETWORKS"}},
		ClusterOf, func(r raftfsm.Settings, now int64) raftfsm.Command {
			return &raftfsm.PutSettings{Time: now, Settings: r}
		},
		func(d *Cluster) []string { return []string{d.Spec.PublicURL, list(d.Spec.Networks)} }),
	describe(KindInfo{
		Kind: KindIdentityProvider, Columns: []string{"ISSUER", "CLIENT"},
		Example: "issuer: https://login.example\nclientID: sallyport\nclientSecret: SECRET",
	}, IdentityProviderOf,
		func(r raftfsm.IdentityProvider, now int64) raftfsm.Command {
			return &raftfsm.PutIdentityProvider{Time: now, Provider: r}
		},
		func(d *IdentityProvider) []string { return []string{d.Spec.Issuer, d.Spec.ClientID} }),
	describe(KindInfo{Kind: KindTeam, Example: "owns: [example-*]\nurls: [https://server.example]", Columns: []string{"OWNS", "ADMINS"}},
		TeamOf, func(r raftfsm.Team, now int64) raftfsm.Command { return &raftfsm.PutTeam{Time: now, Team: r} },
		func(d *Team) []string { return []string{list(d.Spec.Owns), list(d.Spec.Admins)} }),
	describe(KindInfo{Kind: KindUpstream, Example: "url: https://server.example/mcp", Columns: []string{"URL", "GRANT"}},
		func(r *raftfsm.Upstream) *Upstream { return UpstreamOf(r, false) },
		func(r raftfsm.Upstream, now int64) raftfsm.Command {
			return &raftfsm.PutUpstream{Time: now, Upstream: r}
		},
		func(d *Upstream) []string { return []string{d.Spec.URL, string(d.Spec.Credential.Grant)} }),
	describe(KindInfo{Kind: KindAgent, Example: "roles: []", Columns: []string{"ROLES"}},
		AgentOf, func(r raftfsm.Agent, now int64) raftfsm.Command { return &raftfsm.PutAgent{Time: now, Agent: r} },
		func(d *Agent) []string { return []string{list(d.Spec.Roles)} }),
	describe(KindInfo{Kind: KindRole, Example: "agents: []", Columns: []string{"AGENTS", "GROUPS", "USERS"}},
		RoleOf, func(r raftfsm.Role, now int64) raftfsm.Command { return &raftfsm.PutRole{Time: now, Role: r} },
		func(d *Role) []string { return []string{list(d.Spec.Agents), list(d.Spec.Groups), list(d.Spec.Users)} }),
	describe(KindInfo{
		Kind: KindPolicy, Columns: []string{"CEDAR"},
		Example: "allow:\n- agents: [AGENT]\n  tools: [server/tool]\nshadow: false # true only reports",
	}, PolicyOf, func(r raftfsm.Policy, now int64) raftfsm.Command { return &raftfsm.PutPolicy{Time: now, Policy: r} },
		func(d *Policy) []string {
			return []string{fmt.Sprint(strings.Count(strings.TrimSpace(d.Spec.Cedar), "\n")+1, " lines")}
		}),
	describe(KindInfo{
		Kind: KindRedaction, IsGuard: true, Columns: []string{"AGENTS", "SERVERS", "HIDES", "ACTION"},
		Example: "agents: [AGENT]\nclasses: [email, phone]\naction: mask",
	}, RedactionOf, func(r raftfsm.Redaction, now int64) raftfsm.Command {
		return &raftfsm.PutRedaction{Time: now, Redaction: r}
	},
		func(d *Redaction) []string {
			hides := slices.Concat(d.Spec.Fields, d.Spec.Classes)
			for _, pattern := range d.Spec.Patterns {
				hides = append(hides, pattern.Name)
			}
			return []string{list(d.Spec.Agents), list(d.Spec.Upstreams), list(hides), string(d.Spec.Action)}
		}),
	describe(KindInfo{
		Kind: KindCheck, IsGuard: true, Columns: []string{"OF", "URL", "ON ERROR", "SHADOW"},
		Example: "url: https://scanner.example/check\nof: arguments\nupstreams: [crm]\nshadow: true # only reports",
	}, CheckOf, func(r raftfsm.Check, now int64) raftfsm.Command { return &raftfsm.PutCheck{Time: now, Check: r} },
		func(d *Check) []string {
			return []string{string(d.Spec.Of), d.Spec.URL, d.Spec.OnError, fmt.Sprint(d.Spec.Shadow)}
		}),
	describe(KindInfo{Kind: KindToolset, Example: "include:\n- upstream: crm", Columns: []string{"PATH"}},
		ToolsetOf, func(r raftfsm.Toolset, now int64) raftfsm.Command { return &raftfsm.PutToolset{Time: now, Toolset: r} },
		func(d *Toolset) []string { return []string{"/mcp/sets/" + d.Metadata.Name} }),
}

func list(names []string) string { return strings.Join(names, ",") }

// storable is a pointer to a document of type D that is stored as a record of type R.
type storable[R, D any] interface {
	*D
	Resource
	Record() R
}

// describe completes k with the functions that follow from the kind's types.
func describe[R, D any, S raftfsm.Stamped[R], P storable[R, D]](
	k KindInfo, of func(*R) P, put func(R, int64) raftfsm.Command, cells func(P) []string,
) KindInfo {
	k.New = func() Resource { return P(new(D)) }
	k.Cells = func(r Resource) []string { return cells(r.(P)) }
	k.All = func(v raftfsm.View) iter.Seq[Resource] {
		return func(yield func(Resource) bool) { raftfsm.All[R](v)(func(r *R) bool { return yield(of(r)) }) }
	}
	k.Find = func(v raftfsm.View, name string) (Resource, uint64) {
		if r, ok := raftfsm.Find[R](v, name); ok {
			return of(r), S(r).EditIndex()
		}
		return nil, 0
	}
	k.IsByHand = func(v raftfsm.View, name string) bool {
		r, ok := raftfsm.Find[R](v, name)
		return ok && S(r).RecordMeta().ByHand
	}
	k.Put = func(r Resource, now int64) (raftfsm.Command, Resource) {
		record := r.(P).Record()
		return put(record, now), of(&record)
	}
	k.StoredFits = func(v raftfsm.View, t *raftfsm.Team, name string) Problems {
		if r, ok := raftfsm.Find[R](v, name); ok {
			return Fits(withAnyCaller(t), r)
		}
		return nil
	}
	k.fits = func(t *raftfsm.Team, r Resource) Problems { return Fits(t, new(r.(P).Record())) }
	return k
}

// Kinds returns all kinds in the order in which they are applied.
func Kinds() (all []Kind) {
	for _, info := range kinds {
		all = append(all, info.Kind)
	}
	return all
}

// Info describes the kind. The result is zero unless the kind is one of Kinds.
func (k Kind) Info() KindInfo {
	if i := slices.IndexFunc(kinds, func(info KindInfo) bool { return info.Kind == k }); i >= 0 {
		return kinds[i]
	}
	return KindInfo{}
}

// New returns an empty resource of kind k.
func New(k Kind) (Resource, error) {
	if info := k.Info(); info.New != nil {
		return info.New(), nil
	}
	return nil, unknownKind(string(k))
}

// Example returns a small document of the kind, in YAML.
func (k Kind) Example() string {
	name := "example"
	if k == KindCluster {
		name = raftfsm.SettingsName
	}
	spec := strings.ReplaceAll(k.Info().Example, "\n", "\n  ")
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata:\n  name: %s\nspec:\n  %s\n", APIVersion, k, name, spec)
}
