package api

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Overview summarizes the cluster's last hour.
type Overview struct {
	Calls    []uint64                 `json:"calls" nullable:"false" doc:"Calls per minute, ending with the current minute."`
	Denied   []uint64                 `json:"denied" nullable:"false"`
	AddedP50 manifest.Duration        `json:"addedP50,omitzero" doc:"Median time from receiving a call to forwarding it; sampled."`
	AddedP99 manifest.Duration        `json:"addedP99,omitzero"`
	Nodes    map[string]*NodeActivity `json:"nodes" doc:"By node id. An unreachable node is omitted here and from all other figures."`
	Down     map[string][]string      `json:"down" doc:"Failing upstreams, each with the nodes that report it."`
	Stopped  []string                 `json:"stopped,omitempty" nullable:"false" doc:"Upstreams whose use is revoked."`
	// NeedUser and NeedOperator count the credentials that a user, or an administrator, must repair.
	NeedUser     int `json:"needUser"`
	NeedOperator int `json:"needOperator"`
	ChangedTools int `json:"changedTools"`
	// Conditions has those of all nodes, with the worst first.
	Conditions []ClusterCondition `json:"conditions" nullable:"false"`
}

// NodeActivity is one node's part of the Overview.
type NodeActivity struct {
	Calls     uint64            `json:"calls"`
	Since     time.Time         `json:"since" doc:"When the node started."`
	Problems  []string          `json:"problems,omitempty" nullable:"false" doc:"Why the node does not serve calls."`
	Staleness manifest.Duration `json:"staleness,omitzero"`
}

func (a *api) registerOverview(routes table) {
	get := operation(everyone.andTeams().evenIfStale(), http.MethodGet, "/v1/overview", "getOverview", "Activity and open problems")
	handle(routes, get, func(ctx context.Context, _ *struct{}) (*Overview, error) {
		o, v := &Overview{Nodes: map[string]*NodeActivity{}, Down: map[string][]string{}}, a.Store.Read()
		reports := a.Activity(ctx, activity.Query{})
		o.Conditions = mergeConditions(a.Cluster.Members(ctx), reports)
		addActivity(o, v, reports)
		addState(o, v, a.now())
		return o, nil
	})
}

func addActivity(o *Overview, v raftfsm.View, reports map[string]*activity.Report) {
	var all activity.Report
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		all.Add(r)
		o.Nodes[node] = &NodeActivity{Since: r.Since, Problems: r.Problems, Staleness: manifest.Duration(r.Staleness)}
		for _, n := range r.Calls {
			o.Nodes[node].Calls += n
		}
		for _, name := range r.Down {
			if _, ok := v.Upstream(name); ok && !slices.Contains(o.Down[name], node) {
				o.Down[name] = append(o.Down[name], node)
			}
		}
	}
	o.Calls, o.Denied = all.Calls[:], all.Denied[:]
	o.AddedP50, o.AddedP99 = manifest.Duration(all.Added.Quantile(.5)), manifest.Duration(all.Added.Quantile(.99))
}

func addState(o *Overview, v raftfsm.View, now int64) {
	for c := range withWithdrawn(v, v.Credentials()) {
		switch repairedBy(c, now) {
		case NeedsUser:
			o.NeedUser++
		case NeedsOperator:
			o.NeedOperator++
		}
	}
	for t := range v.Tools("") {
		if t.Changed() {
			o.ChangedTools++
		}
	}
	for u := range v.Upstreams() {
		if _, stopped := v.Stopped(u.Name); stopped {
			o.Stopped = append(o.Stopped, u.Name)
		}
	}
}

// The values of Credential.Needs.
const (
	NeedsUser     = "user"
	NeedsOperator = "operator"
)

// repairedBy returns NeedsUser or NeedsOperator if the credential needs repair, and "" otherwise. A user's revoked credential needs none,
// because the revocation was deliberate.
func repairedBy(c *raftfsm.Credential, now int64) string {
	lost := c.State == raftfsm.CredentialEnded || c.State == raftfsm.CredentialUncertain
	if strings.HasPrefix(c.Subject, raftfsm.UserSubject("")) {
		expired := c.ExpireTime != 0 && c.ExpireTime <= now && len(c.RefreshHash) == 0
		if lost || c.IsRejected() ||
			expired && c.State == raftfsm.CredentialActive && c.Grant == raftfsm.GrantAuthorizationCode && !c.IsIdentity() {
			return NeedsUser
		}
		return ""
	}
	if lost || c.FailureReason != "" || c.State == raftfsm.CredentialRevoked {
		return NeedsOperator
	}
	return ""
}
