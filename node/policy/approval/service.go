package approval

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leaderTimeout is how long a request waits for a leader. It covers an election.
const leaderTimeout = 10 * time.Second

// Config holds the dependencies of a Service.
type Config struct {
	Store interface {
		Read() raftfsm.View
		Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	}
	// Control is the control keyring, which only voters have.
	Control interface {
		Seal(crypto.Secret, crypto.Binding) ([]byte, error)
		Open([]byte, crypto.Binding) (crypto.Secret, error)
	}
	Authenticate func(ctx context.Context, h http.Header, path string) (identity.Caller, error)
	// Askers returns the policies and checks that can ask for the approval of a caller's calls of a tool.
	Askers func(caller identity.Caller, u *raftfsm.Upstream, tool string) []Asker
	Audit  func(context.Context, audit.Record) error
	Logger *slog.Logger
}

// Service changes approvals. Its methods may be called on any node, and run on the leader.
type Service struct {
	cfg Config
	// writing lets the leader make one write at a time. Limits then hold exactly, and writes that would be rejected stay out of the log.
	writing *semaphore.Weighted
	// deciding lets one person decide at a time, so that a decision that comes too late gets no audit record.
	deciding *semaphore.Weighted
	denials  Denials

	compare  func(context.Context, comparison) (string, error)
	request  func(context.Context, Request) (string, error)
	use      func(context.Context, Use) (struct{}, error)
	report   func(context.Context, Report) (struct{}, error)
	decide   func(context.Context, decision) (struct{}, error)
	withdraw func(context.Context, withdrawal) (struct{}, error)
}

// New returns a Service and registers its handlers on the node. Call it before the cluster starts. If node is nil, the Service acts as
// the leader itself.
func New(cfg Config, node *cluster.Node) *Service {
	s := &Service{cfg: cfg, writing: semaphore.NewWeighted(1), deciding: semaphore.NewWeighted(1)}
	// A limit on comparisons would let one agent that repeats a denied call hold up the others at its edge.
	s.compare = register(node, cluster.AskVoter, rpc.ForMembers("/approvals/compare", rpc.MaxMessage, rpc.Unlimited()), s.findMatch)
	s.request = register(node, cluster.AskLeader, rpc.ForMembers("/approvals/request", rpc.MaxMessage, rpc.PerSecond(50, 500)), s.file)
	s.use = register(node, cluster.AskLeader, rpc.ForMembers("/approvals/use", rpc.MaxMessage, rpc.PerSecond(200, 1000)), s.spend)
	s.report = register(node, cluster.AskLeader, rpc.ForMembers("/approvals/report", 4<<10, rpc.PerSecond(200, 1000)), s.noteOutcome)
	s.decide = register(node, cluster.AskLeader, rpc.ForVoters("/approvals/decide", 64<<10), s.record)
	s.withdraw = register(node, cluster.AskLeader, rpc.ForVoters("/approvals/withdraw", 64<<10), s.end)
	return s
}

type (
	handler[In, Out any] = func(context.Context, cluster.Peer, In) (Out, error)
	sender[In, Out any]  = func(context.Context, In) (Out, error)
)

// register returns a function that runs handle on the node that connect chooses. handle must be idempotent, because it is repeated when
// the leader changes.
func register[In, Out any](
	node *cluster.Node, connect func(*cluster.Node, rpc.Route, handler[In, Out], ...rpc.Known) sender[In, Out], route rpc.Route,
	handle handler[In, Out],
) sender[In, Out] {
	if node == nil {
		return func(ctx context.Context, in In) (Out, error) {
			return handle(ctx, cluster.Peer{Role: string(raftfsm.RoleVoter)}, in)
		}
	}
	ask := connect(node, route, handle,
		rpc.Is("approval-too-many", http.StatusTooManyRequests, ErrTooMany), rpc.Is("approval-not-usable", http.StatusConflict, ErrNotUsable),
		rpc.Is("approval-not-open", http.StatusConflict, ErrNotOpen), rpc.Is("approval-not-approver", http.StatusForbidden, ErrNotApprover),
		rpc.Is("approval-invalid", http.StatusUnprocessableEntity, ErrInvalid),
		rpc.Is("approval-other-region", http.StatusForbidden, ErrOtherRegion),
		rpc.Is("approval-not-audited", http.StatusServiceUnavailable, ErrNotAudited),
	)
	return func(ctx context.Context, in In) (out Out, err error) {
		ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
		defer cancel()
		for {
			out, err = ask(ctx, in)
			mayPass := errors.Is(err, cluster.ErrUnknownOutcome) || errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrNoLeader) ||
				errors.Is(err, raftfsm.ErrConflict)
			if !mayPass || retry.Sleep(ctx, 100*time.Millisecond) != nil {
				return out, err
			}
		}
	}
}

func (s *Service) authenticate(ctx context.Context, t identity.ForwardedToken) (identity.Caller, error) {
	header, path := t.Request()
	return s.cfg.Authenticate(ctx, header, path)
}

// mayServe reports whether a node may handle the approvals for an upstream. Only the nodes of the upstream's regions serve its calls.
func mayServe(view raftfsm.View, from cluster.Peer, upstream string) bool {
	u, exists := view.Upstream(upstream)
	if !exists {
		return from.IsVoter()
	}
	return from.MayServe(view, u)
}

// MarkAnnounced records that the webhook has accepted a request. It works only on the leader.
func (s *Service) MarkAnnounced(ctx context.Context, id string) error {
	return s.change(ctx, id, nil, func(_ raftfsm.View, a *raftfsm.Approval, _ time.Time) (bool, error) {
		a.Announced = true
		return true, nil
	})
}

// editor modifies a copy of an approval, and reports whether the copy is to be committed.
type editor func(raftfsm.View, *raftfsm.Approval, time.Time) (bool, error)

// change edits an approval. It returns missing if there is no such approval.
func (s *Service) change(ctx context.Context, id string, missing error, edit editor) error {
	return s.write(ctx, func(view raftfsm.View, now time.Time) (*raftfsm.PutApproval, error) {
		stored, ok := view.Approval(id)
		if !ok {
			return nil, missing
		}
		next := *stored
		if isChanged, err := edit(view, &next, now); !isChanged {
			return nil, err
		}
		return &raftfsm.PutApproval{Approval: next, Expect: stored.ModifyIndex}, nil
	})
}

// write commits the command that build returns, if any. It waits for the commit even if ctx ends: an agent that hangs up early could
// otherwise have many writes in flight that the limits do not see yet.
func (s *Service) write(ctx context.Context, build func(raftfsm.View, time.Time) (*raftfsm.PutApproval, error)) error {
	if err := s.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.writing.Release(1)
	now := time.Now()
	command, err := build(s.cfg.Store.Read(), now)
	if command == nil || err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaderTimeout)
	defer cancel()
	command.Time = now.UnixMilli()
	_, err = s.cfg.Store.Apply(ctx, command)
	return err
}
