package ledger

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// PathWrite is the route at which the leader answers a Request.
	PathWrite = "/sessions/write"
	// MaxRequestBytes limits the JSON of a Request.
	MaxRequestBytes = 4 * maxBatchBytes
	// maxDescription leaves room for what sealing adds.
	maxDescription = raftfsm.MaxServerSessionBytes - 1<<10
)

// Request asks the leader to write records, with the asking node as their holder.
type Request struct {
	Writes []Write `json:"writes"`
	// Index is how far the asking node has applied the log.
	Index uint64 `json:"index"`
}

// Write replaces the record that has the ModifyIndex of Record.
type Write struct {
	Record raftfsm.ServerSession `json:"record"`
	// Description is set for a session that is not recorded yet. The leader seals it, so that an edge cannot store a value that blocks the
	// rotation of a key.
	Description []byte                   `json:"description,omitempty"`
	Token       *identity.ForwardedToken `json:"token,omitempty"`
}

func (w Write) size() int {
	const recordBytes = 512
	size := recordBytes + len(w.Description)
	if w.Token != nil {
		text, _ := w.Token.MarshalText() // cannot fail
		size += len(text)
	}
	return size
}

// Reply has a Result for each Write of a Request.
type Reply struct {
	Results []Result `json:"results"`
	// Index is that of the state from which the results come.
	Index uint64 `json:"index"`
}

// Result is the answer to a Write.
type Result struct {
	// Present is the record after the write, whichever node has won. It has no State if there is none.
	Present raftfsm.ServerSession `json:"present"`
	// IsRefused is set if the asking node may not write this record.
	IsRefused bool `json:"refused,omitempty"`
}

// AuthenticateFunc accepts a token for grace after its expiry.
type AuthenticateFunc func(ctx context.Context, h http.Header, path string, grace time.Duration) (identity.Caller, error)

// Leader commits records for the nodes.
type Leader struct {
	store        keyrings.Store
	keys         Keyrings
	authenticate AuthenticateFunc
	allowances   allowances
}

// NewLeader returns a Leader.
func NewLeader(store keyrings.Store, keys Keyrings, authenticate AuthenticateFunc) *Leader {
	return &Leader{store: store, keys: keys, authenticate: authenticate, allowances: newAllowances()}
}

// Write answers a Request of the node from.
func (l *Leader) Write(ctx context.Context, from cluster.Peer, r Request) (Reply, error) {
	view := l.store.Read()
	if view.Index() < r.Index { // a new leader may not have applied the token or the upstream yet
		return Reply{}, cluster.ErrStale
	}
	holder, isMember := view.Node(from.ID)
	isTooLarge := func(w Write) bool { return len(w.Description) > maxDescription }
	if !isMember || len(r.Writes) > raftfsm.MaxServerSessionWrites || slices.ContainsFunc(r.Writes, isTooLarge) {
		return Reply{}, raftfsm.ErrInvalid
	}
	reply := Reply{Results: make([]Result, len(r.Writes))}
	var command raftfsm.PutServerSessions
	for i, w := range r.Writes {
		stored, exists := view.ServerSession(w.Record.ID)
		isNeedless := !exists && w.Record.State == 0
		if stored.ModifyIndex != w.Record.ModifyIndex || isNeedless {
			continue
		}
		if !from.IsVoter() && !l.mayWrite(ctx, view, from, stored, w) {
			reply.Results[i].IsRefused = true
			continue
		}
		endsSession := stored.State == raftfsm.SessionOpen && w.Record.State != raftfsm.SessionOpen
		if !from.IsVoter() && !endsSession && !l.allowances.takeWrite(from.ID, w, edgeWritesPerMinute) {
			reply.Results[i].IsRefused = true
			continue
		}
		record, err := l.seal(holder, stored, w)
		if err != nil {
			return Reply{}, err
		}
		command.Sessions = append(command.Sessions, record)
	}
	if command.Sessions != nil {
		if _, err := l.store.Apply(ctx, &command); err != nil {
			return Reply{}, err
		}
	}
	view = l.store.Read()
	reply.Index = view.Index()
	for i, w := range r.Writes {
		reply.Results[i].Present, _ = view.ServerSession(w.Record.ID)
	}
	return reply, nil
}

// mayWrite keeps an edge from taking, reading or planting the session of a caller whose token it has not seen.
func (l *Leader) mayWrite(ctx context.Context, view raftfsm.View, edge cluster.Peer, stored raftfsm.ServerSession, w Write) bool {
	record := w.Record
	if !hasOwnID(record) {
		return false
	}
	if stored.Holder == edge.ID {
		return true
	}
	if u, exists := view.Upstream(record.Upstream); !exists || w.Token == nil || !edge.MayServe(view, u) {
		return false
	}
	header, path := w.Token.Request()
	caller, err := l.authenticate(ctx, header, path, access.ExpiryGrace)
	if err != nil || caller.Agent.Name != record.Agent || caller.UserID() != record.User {
		return false
	}
	isForUpstream := len(caller.Upstreams) == 0 || slices.Contains(caller.Upstreams, record.Upstream)
	return isForUpstream && (path == "/mcp" || path == "/mcp/"+record.Upstream || strings.HasPrefix(path, "/mcp/sets/"))
}

// seal returns the record to commit for a write. An open session is sealed for the holder's region.
func (l *Leader) seal(holder *raftfsm.Node, stored raftfsm.ServerSession, w Write) (_ raftfsm.ServerSession, err error) {
	record := w.Record
	record.Holder = holder.ID
	record.Time = time.Now().UnixMilli()
	if record.State != raftfsm.SessionOpen {
		return ended(record, record.State), nil
	}
	description := crypto.NewSecret(w.Description)
	if description.Empty() {
		if description, err = open(l.keys, stored); err != nil || stored.Instance != record.Instance {
			return ended(record, raftfsm.SessionLost), nil
		}
	}
	record.Region = holder.Region
	value := record.SealedValue()
	keyring, err := l.keys.Keyring(value.Keyring)
	if err == nil {
		record.Sealed, err = keyring.Seal(description, value.Binding)
	}
	return record, err
}
