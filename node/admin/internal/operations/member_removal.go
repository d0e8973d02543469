package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// exposureTimeout limits how long a compromised node can delay its removal by being slow to return its audit log.
const exposureTimeout = 5 * time.Second

type removeMemberInput struct {
	ID          string `path:"id" maxLength:"63"`
	Force       bool   `query:"force" doc:"Do not wait for the node, and remove it even if no majority of live voters remains."`
	Compromised bool   `query:"compromised" doc:"Also end sessions, block its join token or pod, withdraw signing keys and list tokens."`
	SwitchedOff bool   `query:"switchedOff" doc:"Declare that the node will never run again, so that revocations do not count it."`
}

type removed struct{ Body struct{ wire.Removal } } // these type names keep the OpenAPI schema's published name, RemovedBody

func (a *API) serveRemoveMember(ctx context.Context, in *removeMemberInput) (*removed, error) {
	removal, err := a.removeMember(ctx, in)
	if errors.Is(err, cluster.ErrNotLeader) { // respond with 421, which makes a forwarding node retry at the new leader
		return nil, huma.NewError(
			http.StatusMisdirectedRequest,
			"the leader has changed and nothing was removed: repeat the request, at a node other than the one to remove",
		)
	}
	return &removed{Body: struct{ wire.Removal }{removal}}, err
}

// removeMember removes a node. If it is compromised, its join token or pod is blocked first, or it could rejoin in time to get the rotated
// keys.
func (a *API) removeMember(ctx context.Context, in *removeMemberInput) (wire.Removal, error) {
	id := in.ID
	view := a.Store.Read()
	r := wire.Removal{Exposed: a.exposedCredentials(id), BackupKey: wire.RetireBackupKey(backupKeys(view), id)}
	if r.BackupKey != nil && !r.BackupKey.IsShared() {
		omitAbsentKeys(r.BackupKey, a.Cluster.Members(ctx))
	}
	m, known := view.Node(id)
	if known {
		findWaysBack(&r, view, m, a.Now())
	}
	compromised := in.Compromised && known
	if compromised {
		if m.JoinToken == "" && r.JoinToken == "" { // without a record of how the node joined, assume that it ran in a pod
			r.Pod = nodeid.Name(id)
		}
		if err := a.closeWaysBack(ctx, id, &r); err != nil && !errors.Is(err, cluster.ErrOldNode) {
			return r, err
		}
		a.findExposedTokens(ctx, id, &r)
		findConfinedUpstreams(&r, view, m)
	}
	var reasons []string
	if compromised {
		reasons = append(reasons, "compromised")
	}
	if in.SwitchedOff {
		reasons = append(reasons, "switched off")
	}
	c := route.Action{Method: "remove", Kind: "node", Name: id, Reason: strings.Join(reasons, ", ")}
	removal := cluster.Removal{
		ID: id, By: route.Caller(ctx).String(), Force: in.Force, IsCompromised: compromised, IsSwitchedOff: in.SwitchedOff,
	}
	err := a.AuditAndRun(ctx, c, func() error { return a.Cluster.RemoveNode(ctx, removal) })
	if err == nil && compromised { // try again, because the node may have prevented those writes by running an old version
		if err := a.closeWaysBack(ctx, id, &r); err != nil {
			r.Warnings = append(r.Warnings, fmt.Sprintf("the node is removed, but can still join again (%v): run the command again", err))
		}
		if err := a.withdrawSigningKeys(ctx, id, &r); err != nil {
			r.Warnings = append(r.Warnings, fmt.Sprintf("the node is removed, but its signing keys still verify (%v): run the command again", err))
		}
	}
	a.warnIfServing(&r, in)
	if err == nil {
		a.warnOfAuditLoss(&r, id)
	}
	return r, err
}

// warnOfAuditLoss adds which audit records may go with the removed node's disk.
func (a *API) warnOfAuditLoss(r *wire.Removal, node string) {
	if a.AuditLoss == nil {
		return
	}
	if loss := a.AuditLoss(node); loss != nil {
		r.Warnings = append(r.Warnings, loss.Error()+`: if you still have the node's disk, keep the folder "audit" of its data directory`)
	}
}

// warnIfServing adds until when a removed node may serve calls under an allowance.
func (a *API) warnIfServing(r *wire.Removal, in *removeMemberInput) {
	stops, mayServe := a.Cluster.RemovedUnderAllowance()[in.ID]
	if !mayServe {
		return
	}
	if in.SwitchedOff {
		r.Warnings = append(r.Warnings, "the cluster could not record that the node is switched off")
	}
	r.StopsServing = stops.UTC()
	risk := removedNodeRisk(a.Store.Read(), in.ID, stops)
	r.Warnings = append(r.Warnings, risk.Message+". "+risk.Remedy)
}

// withdrawSigningKeys replaces the signing keys that a removed voter held. It follows the removal, or the node would receive the new keys.
func (a *API) withdrawSigningKeys(ctx context.Context, node string, r *wire.Removal) (err error) {
	if m, ok := a.Store.Read().Node(node); ok && raftfsm.MayHold(raftfsm.KeyringControl, m.Role, m.Region) {
		r.WithdrawnKeys, err = signing.Withdraw(ctx, a.Store, a.Control, a.Clock(), m.RemovedIndex)
	}
	return err
}

// findWaysBack sets the join token or pod with which the node's machine could join again.
func findWaysBack(r *wire.Removal, v raftfsm.View, m *raftfsm.Node, now int64) {
	if v.PodBarred(m.Pod) {
		r.BarredPod = m.Pod
	} else {
		r.Pod = m.Pod
	}
	for t := range v.JoinTokens() { // m.JoinToken is empty for nodes that joined an older cluster
		if !t.Admitted(m.ID) || !t.Usable(now) {
			continue
		}
		r.JoinToken = t.ID
		for _, id := range t.Joined {
			if other, ok := v.Node(id); ok && id != m.ID && !other.Removed() {
				r.JoinedAlso = append(r.JoinedAlso, id)
			}
		}
	}
}

// findConfinedUpstreams lists the upstreams whose calls nodes of other regions forward to the node's region. A forwarded request carries
// its caller's token, and listing tools at /mcp is enough to cause one.
func findConfinedUpstreams(r *wire.Removal, v raftfsm.View, m *raftfsm.Node) {
	for u := range v.Upstreams() {
		if slices.Contains(u.Regions, m.Region) {
			r.Confined = append(r.Confined, u.Name)
		}
	}
	if len(r.Confined) > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("other nodes forward requests for these servers to region %s, so the node may have the "+
			"token of every caller that is permitted to use them, even of those that never contacted it: %s",
			m.Region, strings.Join(r.Confined, ", ")))
	}
}

// closeWaysBack keeps a compromised node from rejoining: it revokes r.JoinToken and blocks the pod r.Pod. It updates r with each success.
func (a *API) closeWaysBack(ctx context.Context, node string, r *wire.Removal) error {
	reason := "node " + node + " is compromised"
	if r.JoinToken != "" {
		c := route.Action{Method: "delete", Kind: "join-token", Name: r.JoinToken, Reason: reason}
		if _, err := a.Commit(ctx, c, &raftfsm.DeleteJoinToken{ID: r.JoinToken}); err != nil {
			return err
		}
		r.JoinToken, r.RevokedJoinToken = "", r.JoinToken
	}
	if r.Pod != "" {
		c := route.Action{Method: "bar", Kind: "pod", Name: r.Pod, Reason: reason}
		if _, err := a.Commit(ctx, c, &raftfsm.BarPod{Node: node, Pod: r.Pod}); err != nil {
			return err
		}
		r.Pod, r.BarredPod = "", r.Pod
	}
	return nil
}

// findExposedTokens lists the valid tokens that passed through a node. Call it before the removal, which disconnects the node and its audit
// log. Nodes do not record admin tokens that only read or that they forward, so all valid admin tokens are listed.
func (a *API) findExposedTokens(ctx context.Context, node string, r *wire.Removal) {
	view := a.Store.Read()
	seen := map[string]bool{}
	ctx, cancel := context.WithTimeout(ctx, exposureTimeout)
	defer cancel()
	err := a.Audit.Search(ctx, audit.Filter{Node: node, Kind: string(auditrecord.KindUse)}, func(record audit.Record) bool {
		t, issued := view.GatewayToken(record.Token)
		if _, granted := view.Authorization(record.Token); granted ||
			(issued && view.IsGatewayTokenLive(t, a.Now())) {
			seen[record.Token] = true
		}
		return true
	})
	r.Tokens = slices.Sorted(maps.Keys(seen))
	if err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the list of tokens is incomplete, so any token may have passed through the node: %v", err))
	} else {
		r.Warnings = append(r.Warnings, "the list of tokens comes from the node's own audit log, which an intruder can alter")
	}
	for t := range view.AdminTokens() {
		if _, valid := a.ValidToken(t.ID); valid {
			r.AdminTokens = append(r.AdminTokens, t.ID)
		}
	}
}

// exposedCredentials returns the ids of the credentials that a node can decrypt.
func (a *API) exposedCredentials(node string) []string {
	view := a.Store.Read()
	ids := []string{}
	m, ok := view.Node(node)
	if !ok {
		return ids
	}
	for c := range view.Credentials() {
		for region := range c.Sealed {
			if raftfsm.MayHold(raftfsm.KeyringData(region), m.Role, m.Region) {
				ids = append(ids, c.ID)
				break
			}
		}
	}
	return ids
}
