package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Leader gives access to the Raft leader. Only the leader obtains credentials, so that no token is requested twice.
type Leader interface {
	// Leads reports whether this node is the leader.
	Leads() bool
	// Obtain asks the leader for a new token. It returns once this node's copy of the credential has a generation (version) greater than
	// after.
	Obtain(ctx context.Context, credential string, after uint64) error
	// Deliver has the leader apply a raftfsm.CompleteRefresh, ConnectCredential, AddPendingTokenRevocation, NoteFailures or PutLastError.
	Deliver(context.Context, raftfsm.Command) error
	// CatchUp returns once this node has applied every command that any leader so far has committed or may still commit.
	CatchUp(context.Context) error
	// WaitFresh returns once this node has confirmed that its copy of the state is up to date, which it must do before it sends a secret.
	WaitFresh(context.Context) error
	// IsReachable reports whether a node is reachable.
	IsReachable(ctx context.Context, node string) bool
}

// leader implements Leader with RPCs between nodes, and handles those RPCs.
type leader struct {
	*cluster.Node
	manager *Manager
	obtain  func(context.Context, obtainRequest) (obtainResponse, error)
	deliver func(context.Context, []byte) (struct{}, error)
}

// obtainRequest asks the leader to renew a credential, unless its generation (version) is already greater than After.
type obtainRequest struct {
	Credential string `json:"credential"`
	After      uint64 `json:"after"`
}

// obtainResponse is the response to an obtainRequest. Index is the Raft index at which the result is visible.
type obtainResponse struct {
	Index uint64 `json:"index"`
	// Error is set only by leaders of the first release. Newer ones return an RPC error.
	Error string `json:"error,omitempty"`
}

// maxEdgeBytes limits an edge's request about a credential, which only names an upstream and a user.
const maxEdgeBytes = 8 << 10

// LeaderOf returns the Config.Leader for a cluster node. The returned function also registers the RPC handlers.
func LeaderOf(n *cluster.Node) func(*Manager) Leader {
	return func(m *Manager) Leader {
		l := &leader{Node: n, manager: m}
		// The burst lets an edge wake the accounts of the thousands of editors that come to it from a lost node.
		obtain := rpc.ForMembers("/credentials/obtain", maxEdgeBytes, rpc.PerSecond(500, 20_000))
		l.obtain = cluster.AskLeader(n, obtain, l.handleObtain, knownErrors()...)
		l.deliver = cluster.AskLeader(n, rpc.ForMembers("/credentials/deliver", raftfsm.MaxCommandBytes, rpc.PerSecond(5, 200)), l.handleDeliver)
		return l
	}
}

// knownErrors lists the errors that keep their identity across the RPC, so that callers see the same error on every node.
func knownErrors() []rpc.Known {
	return []rpc.Known{
		rpc.Is("connect", http.StatusServiceUnavailable, ErrConnect),
		rpc.Is("no-credential", http.StatusServiceUnavailable, ErrNoCredential),
		rpc.As[*tokenclient.Error]("token-endpoint", http.StatusServiceUnavailable),
	}
}

// Obtain implements Leader.
func (l *leader) Obtain(ctx context.Context, credential string, after uint64) error {
	if err := l.Freshness().Check(); err != nil { // only an allowance lets a call get here, and it should not wait for a leader in vain
		return err
	}
	out, err := l.obtain(ctx, obtainRequest{credential, after})
	if _, isAnswer := errors.AsType[*rpc.Error](err); err != nil && !isAnswer && l.Freshness().IsOverdue() {
		return fmt.Errorf("%w: %w", cluster.ErrStale, err)
	}
	if err != nil {
		return err
	}
	if err := l.State().WaitApplied(ctx, out.Index); err != nil {
		return fmt.Errorf("wait for credential %s: %w", credential, err)
	}
	if out.Error != "" {
		return errors.New(out.Error)
	}
	return nil
}

func (l *leader) handleObtain(ctx context.Context, from cluster.Peer, in obtainRequest) (obtainResponse, error) {
	if !from.IsVoter() {
		view := l.Read()
		if !mayUse(view, from.ID, in.Credential) {
			return obtainResponse{}, fmt.Errorf("%w: node %s may not use credential %s", cluster.ErrRefused, from.ID, in.Credential)
		}
		// For a generation that does not exist yet, each request would fetch a token that cannot be stored.
		c, _ := view.Credential(in.Credential)
		in.After = min(in.After, generation(c))
	}
	// The sender has normally waited already, but it may be compromised, have a wrong clock, or run an earlier release.
	if err := l.manager.awaitMinTokenAge(ctx, in.Credential, in.After); err != nil {
		return obtainResponse{}, err
	}
	err := l.manager.Obtain(ctx, in.Credential, in.After)
	return obtainResponse{Index: l.State().Applied()}, err
}

// mayUse reports whether a node's region is allowed to use the credential's upstream. It ignores the node's role, because the leader also
// asks whether it may contact the upstream itself. An unknown upstream has no regions that could exclude the node.
func mayUse(view raftfsm.View, node, credential string) bool {
	name, _, _ := strings.Cut(credential, ":")
	u, ok := view.Upstream(name)
	if !ok || len(u.Regions) == 0 {
		return true
	}
	return cluster.Peer{ID: node}.MayServe(view, u)
}

// Deliver implements Leader.
func (l *leader) Deliver(ctx context.Context, c raftfsm.Command) error {
	if l.Leads() { // the leader delivers most commands to itself, and need not encode them for an RPC
		err := l.applyDelivery(ctx, cluster.Peer{ID: l.ID(), Role: string(raftfsm.RoleVoter)}, c)
		if err == nil {
			return nil
		}
		_, invalid := encodeDelivery(c) // callers repeat a command unless it is invalid
		return cmp.Or(invalid, err)
	}
	data, err := encodeDelivery(c)
	if err != nil {
		return err
	}
	_, err = l.deliver(ctx, data)
	return err
}

func encodeDelivery(c raftfsm.Command) ([]byte, error) {
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", raftfsm.ErrInvalid, err)
	}
	return data, nil
}

// handleDeliver decodes and applies a command that another node delivers. The sender's identity comes from its TLS certificate.
func (l *leader) handleDeliver(ctx context.Context, from cluster.Peer, data []byte) (struct{}, error) {
	if !from.IsVoter() && len(data) > maxEdgeBytes { // even a command that the state machine rejects enters the log
		return struct{}{}, fmt.Errorf("%w: the report of edge %s has more than %d bytes", cluster.ErrRefused, from.ID, maxEdgeBytes)
	}
	c, err := raftfsm.Decode(data)
	if err != nil {
		return struct{}{}, fmt.Errorf("%w: %w", raftfsm.ErrInvalid, err)
	}
	return struct{}{}, l.applyDelivery(ctx, from, c)
}

// applyDelivery applies a command if its sender is entitled to deliver it.
func (l *leader) applyDelivery(ctx context.Context, from cluster.Peer, c raftfsm.Command) error {
	if note, ok := c.(*raftfsm.NoteFailures); ok {
		return l.applyReport(ctx, from, new(*note)) // a copy, because applyReport changes it
	}
	if !from.IsVoter() || !mayDeliver(l.Read(), from.ID, c) {
		l.manager.log.Error("refused a credential command from a node that is not entitled to send it", "node", from.ID, "role", from.Role)
		return fmt.Errorf("%w: node %s is not entitled to deliver this command", cluster.ErrRefused, from.ID)
	}
	_, err := l.Apply(ctx, c)
	return err
}

func (l *leader) applyReport(ctx context.Context, from cluster.Peer, c *raftfsm.NoteFailures) error {
	if !from.IsVoter() && !edgeMayReport(l.Read(), from.ID, c) {
		return fmt.Errorf("%w: node %s may not report this credential status for server %s", cluster.ErrRefused, from.ID, c.Upstream)
	}
	c.Time = l.manager.now().UnixMilli()
	if c.Reason == raftfsm.FailureRejected {
		c.Problem = rejectedMessage // use a fixed message, because text from a non-voting node is not trusted
	}
	_, err := l.Apply(ctx, c)
	return err
}

// mayDeliver reports whether the leader accepts a command from a voting node. Only the node that sent a token request may report its
// result. If that request is no longer the credential's current one, the state machine decides.
func mayDeliver(view raftfsm.View, node string, c raftfsm.Command) bool {
	var attempt *raftfsm.Attempt
	var id string
	switch c := c.(type) {
	case *raftfsm.CompleteRefresh:
		if found, ok := view.Credential(c.Credential); ok {
			attempt = found.Attempt
		}
		id = c.Attempt
	case *raftfsm.ConnectCredential:
		if f, ok := view.Flow(c.Flow); ok {
			attempt = f.Attempt
		}
		id = c.Attempt
	case *raftfsm.AddPendingTokenRevocation, *raftfsm.PutLastError: // these do not report the result of one node's token request
	default:
		return false
	}
	return attempt == nil || attempt.ID != id || attempt.Node == node
}

// CatchUp implements Leader.
func (l *leader) CatchUp(ctx context.Context) error {
	const timeout = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return l.Node.CatchUp(ctx)
}

// WaitFresh implements Leader.
func (l *leader) WaitFresh(ctx context.Context) error { return l.Freshness().Wait(ctx) }
