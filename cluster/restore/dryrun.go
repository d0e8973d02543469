package restore

import (
	"fmt"
	"maps"
	"reflect"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Preview describes what a restore would invalidate or change.
type Preview struct {
	// Ends counts the tokens that would not work after the restore, among those that work now or that KeepTokens would bring back.
	Ends TokenCounts
	// Keepable counts the tokens in Ends that KeepTokens would keep valid.
	Keepable TokenCounts
	// NewerTokens describes the gateway tokens that the archive lacks and that stay valid, up to backup.MaxListed of NewerTokenCount.
	NewerTokens     []string
	NewerTokenCount int
	// Rules names the policies, redactions, checks and teams that differ between the cluster and an archive of this cluster.
	Rules []string
}

// TokenCounts counts tokens by kind. Agents is the number of agents that own the gateway tokens.
type TokenCounts struct{ Agents, Gateway, Admin int }

// DryRun computes the result of restoring an archive, without changing anything. live is the cluster's state, and before is a view of it
// that includes revocations not committed yet. archive is the state loaded from a.
func DryRun(live *raftfsm.State, before raftfsm.View, a *backup.Archive, archive *raftfsm.State, again *Resealer,
	o Options,
) (Result, error) {
	now := time.Now()
	opts := raftfsm.MergeOptions{KeepTokens: o.KeepTokens, Time: now.UnixMilli(), Reseal: again.Reseal}
	merged, err := raftfsm.Merge(live, archive, opts)
	if err != nil {
		return Result{}, err
	}
	if o.Inspect != nil {
		o.Inspect(before, archive.Read(), merged.Read())
	}
	out := Compare(a, archive.Read(), merged.Read())
	out.Index, out.Lost = 0, again.Lost // a dry run has no log index
	out.Preview = new(Preview)
	if c, ok := before.Cluster(); ok && c.ID == a.Meta.Cluster {
		out.Preview.Rules = changedRules(rulesOf(before), rulesOf(merged.Read()))
	}
	current, after := validTokens(before, now), validTokens(merged.Read(), now)
	newer := describeNewerTokens(before, archive.Read(), current, after)
	out.Preview.NewerTokens, out.Preview.NewerTokenCount = shortList(newer), len(newer)
	if !o.KeepTokens { // merge again only now, so that the first result can be freed
		opts.KeepTokens = true
		opts.Reseal = func(raftfsm.SealedValue) (map[string][]byte, error) { return nil, nil }
		if merged, err = raftfsm.Merge(live, archive, opts); err != nil {
			return Result{}, err
		}
	}
	keeping := validTokens(merged.Read().With(before.PendingSubjects()), now)
	out.Preview.Ends = current.union(keeping).without(after).count()
	out.Preview.Keepable = keeping.without(after).count()
	return out, nil
}

// describeNewerTokens describes the cluster's gateway tokens that the archive lacks, and that are valid both before and after the restore.
func describeNewerTokens(cluster, archive raftfsm.View, before, after tokenSet) (list []string) {
	for t := range cluster.GatewayTokens() {
		if _, isArchived := archive.GatewayTokenByHash(t.Hash); isArchived || before[t.Hash] == "" || after[t.Hash] == "" {
			continue
		}
		text := t.ID + " of agent " + t.Agent
		if t.User != "" {
			text += fmt.Sprintf(" for user %q", t.User)
		}
		list = append(list, text)
	}
	return list
}

// tokenSet maps the hash of each token to its agent, or to "" for an admin token.
type tokenSet map[[32]byte]string

// validTokens returns the gateway tokens and admin tokens in v that are neither revoked nor expired at now.
func validTokens(v raftfsm.View, now time.Time) tokenSet {
	good := tokenSet{}
	expired := func(at int64) bool { return at != 0 && at <= now.UnixMilli() }
	for t := range v.GatewayTokens() {
		if v.CheckGatewayToken(t, now.UnixMilli()) == nil {
			good[t.Hash] = t.Agent
		}
	}
	for t := range v.AdminTokens() {
		if !v.Revoked(raftfsm.RevokeToken, t.ID, 0) && !expired(t.ExpireTime) {
			good[t.Hash] = ""
		}
	}
	return good
}

func (t tokenSet) union(more tokenSet) tokenSet {
	all := maps.Clone(t)
	maps.Copy(all, more)
	return all
}

func (t tokenSet) without(others tokenSet) tokenSet {
	left := maps.Clone(t)
	maps.DeleteFunc(left, func(hash [32]byte, _ string) bool { _, ok := others[hash]; return ok })
	return left
}

func (t tokenSet) count() (out TokenCounts) {
	agents := map[string]bool{}
	for _, agent := range t {
		if agent == "" {
			out.Admin++
			continue
		}
		out.Gateway++
		agents[agent] = true
	}
	out.Agents = len(agents)
	return out
}

// rulesOf returns the effective content of each policy, redaction, check and team, without metadata, by kind and name.
func rulesOf(v raftfsm.View) map[string]any {
	rules := map[string]any{}
	for p := range v.Policies() {
		rules["policy "+p.Name] = raftfsm.Policy{Cedar: p.Cedar, Shadow: p.Shadow}
	}
	for r := range v.Redactions() {
		said := *r
		said.Meta = raftfsm.Meta{}
		said.Labels = nil
		said.HashKey = nil
		rules["redaction "+r.Name] = said
	}
	for c := range v.Checks() {
		said := *c
		said.Meta, said.Labels = raftfsm.Meta{}, nil
		rules["check "+c.Name] = said
	}
	for t := range v.Teams() {
		said := *t
		said.Meta = raftfsm.Meta{}
		said.Labels = nil
		said.Description = ""
		rules["team "+t.Name] = said
	}
	return rules
}

func changedRules(before, after map[string]any) (names []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for name := range all {
		if !reflect.DeepEqual(before[name], after[name]) {
			names = append(names, name)
		}
	}
	return shortList(names)
}
