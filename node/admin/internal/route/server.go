// Package route has what all operations of the admin API share: authenticating and authorizing the caller, auditing and committing
// writes, paging lists, and answering errors.
package route

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store reads and writes the replicated state.
type Store interface {
	Read() raftfsm.View
	// Apply commits a command and returns when this node's replica reflects it.
	Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error)
}

// Sealer encrypts secrets before they enter a Raft command, and decrypts stored ones for comparison or re-encryption.
type Sealer interface {
	Seal(secret crypto.Secret, b crypto.Binding) ([]byte, error)
	Open(sealed []byte, b crypto.Binding) (crypto.Secret, error)
}

// DataSealer encrypts static credentials separately for each region that may use them.
type DataSealer interface {
	SealFor(regions []string, secret crypto.Secret, b crypto.Binding) (map[string][]byte, error)
	OpenHere(sealed map[string][]byte, b crypto.Binding) (crypto.Secret, error)
}

// Replica says how current this node's copy of the state is.
type Replica interface {
	// Fresh returns nil if this node has confirmed that its copy of the state is recent enough to serve requests.
	Fresh() error
	// CatchUp waits until the replica contains everything that was committed before the call. It returns an error on timeout.
	CatchUp(ctx context.Context) error
}

// Audit appends to this node's audit log, and searches or follows the logs of all nodes.
type Audit interface {
	Append(ctx context.Context, r audit.Record) error
	AppendOrHold(ctx context.Context, r audit.Record) error
	Search(ctx context.Context, f audit.Filter, yield func(audit.Record) bool) error
	Follow(ctx context.Context, f audit.Filter, begun func(), yield func(audit.Record) bool) error
}

// Config holds the dependencies that every operation has.
type Config struct {
	Store   Store
	Replica Replica
	Audit   Audit
	Denials *audit.Denials
	Log     *slog.Logger
	Clock   func() time.Time
}

// Server authenticates requests and commits their writes. The operations of each subject embed it.
type Server struct {
	Config
	// Protect refuses a command that would give the caller more authority. Commit calls it.
	Protect func(context.Context, raftfsm.Command) error
}

// New returns a server. protect is an argument of its own, so that no server can be built whose writes skip it.
func New(cfg Config, protect func(context.Context, raftfsm.Command) error) *Server {
	return &Server{cfg, protect}
}

// Now returns the current time in Unix milliseconds, the form that commands carry.
func (s *Server) Now() int64 { return s.Clock().UnixMilli() }

// CatchUp waits until this node's state has caught up with the leader's. Call it before reporting that something does not exist, since
// another node may have just created it.
func (s *Server) CatchUp(ctx context.Context) error {
	if err := s.Replica.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrStale, err)
	}
	return nil
}
