package raftfsm

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Limits of the records of sessions at upstreams.
const (
	// MaxServerSessionWrites is how many records one command may write.
	MaxServerSessionWrites = 256
	// MaxServerSessionBytes limits the sealed part of a record.
	MaxServerSessionBytes = 32 << 10

	// serverSessionLifetime is how long after its last write a record expires. Purge deletes it a day later.
	serverSessionLifetime = 6 * 24 * time.Hour
	// maxEndedServerSessions is how many records of ended sessions Purge keeps for each agent or user.
	maxEndedServerSessions = 10_000
)

// ServerSessionState says what has become of a session at an upstream.
type ServerSessionState uint8

// The states of a ServerSession. The zero value is that of a record that does not exist.
const (
	// SessionOpen means that a tool may have run in the session, which any node can continue.
	SessionOpen ServerSessionState = iota + 1
	// SessionLost means that such a session is gone, and that its client does not know.
	SessionLost
	// SessionReported means that the client has no state to miss: it was told of the loss, or no tool had run.
	SessionReported
)

// ServerSession records the session that the gateway has opened at an upstream for one client. Package ledger has the protocol.
type ServerSession struct {
	// ID begins with the id of the client. It is made of digests, so it reveals no session name to the nodes that never serve the client.
	ID       string `cbor:"1,keyasint" json:"id"`
	Agent    string `cbor:"2,keyasint" json:"agent"`
	User     string `cbor:"3,keyasint,omitempty" json:"user,omitempty"`
	Upstream string `cbor:"4,keyasint" json:"upstream"`
	// Holder is the node to which the others forward the client's requests.
	Holder string             `cbor:"5,keyasint" json:"holder"`
	State  ServerSessionState `cbor:"6,keyasint,omitempty" json:"state,omitempty"`
	// Time is that of the last write, in Unix milliseconds.
	Time        int64  `cbor:"7,keyasint" json:"time"`
	ModifyIndex uint64 `cbor:"8,keyasint,omitempty" json:"modifyIndex,omitempty"`

	// The other fields are set only while the session is open.

	// Instance is a random number that tells the session from the client's earlier and later ones.
	Instance uint64 `cbor:"9,keyasint,omitempty" json:"instance,omitempty"`
	// Sealed has what a node needs to continue the session. Some session ids work as credentials, so it is sealed with the data keyring of
	// Region, which is the holder's.
	Region string `cbor:"10,keyasint,omitempty" json:"region,omitempty"`
	Sealed []byte `cbor:"11,keyasint,omitempty" json:"sealed,omitempty"`
}

// SealedValue returns the sealed part of an open session.
func (s *ServerSession) SealedValue() SealedValue {
	return SealedValue{
		Place: SealedServerSession, Keyring: KeyringData(s.Region), Binding: Binding{"server session", s.ID, s.Instance},
		Sealed: s.Sealed, ModifyIndex: s.ModifyIndex,
	}
}

// openOrder is the record's key in openServerSessions.
func (s *ServerSession) openOrder() string {
	if s.State != SessionOpen {
		return ""
	}
	return numberKey(s.ModifyIndex)
}

func (s *ServerSession) isValid() bool {
	const maxID = 64
	hasParties := isValidName(s.Agent) && isValidName(s.Upstream) && s.Holder != ""
	hasSealedPart := len(s.Sealed) > 0 && len(s.Sealed) <= MaxServerSessionBytes && s.Instance != 0
	return s.ID != "" && len(s.ID) <= maxID && hasParties && s.State <= SessionReported && hasSealedPart == (s.State == SessionOpen)
}

// PutServerSessions writes each record whose ModifyIndex is that of the stored one, or 0 if there is none. It skips the others, so that
// one conflict does not fail a batch. A record without a State is deleted.
type PutServerSessions struct {
	Sessions []ServerSession `cbor:"1,keyasint"`
}

func (c *PutServerSessions) apply(tx *txn) (any, error) {
	if len(c.Sessions) > MaxServerSessionWrites {
		return nil, ErrInvalid
	}
	for _, s := range c.Sessions {
		if !s.isValid() {
			return nil, ErrInvalid
		}
		if err := checkSealingKey(tx, KeyringData(s.Region), s.Sealed); err != nil {
			return nil, err
		}
		if stored, _ := tx.view().ServerSession(s.ID); stored.ModifyIndex != s.ModifyIndex {
			continue
		}
		s.ModifyIndex = tx.index
		if s.State == 0 {
			remove(tx, tableServerSessions, &s)
		} else {
			put(tx, tableServerSessions, &s)
		}
	}
	return nil, nil
}

// ServerSession returns a copy of a record, or the zero record if there is none.
func (v View) ServerSession(id string) (ServerSession, bool) {
	if s, ok := store.Get(v.db, tableServerSessions, id); ok {
		return *s, true
	}
	return ServerSession{}, false
}

// ServerSessionsOf lists the records of a client.
func (v View) ServerSessionsOf(client string) iter.Seq[*ServerSession] {
	return store.WithPrefix(v.db, tableServerSessions, client)
}

// ServerSessionsOpenedAfter lists the open sessions that were recorded or taken over after a log index.
func (v View) ServerSessionsOpenedAfter(index uint64) iter.Seq[*ServerSession] {
	return store.Ascend(v.db, openServerSessions, numberKey(index+1))
}

// WatchServerSessions fires when a ServerSession changes.
func (v View) WatchServerSessions() Watch { return watchTable(v, tableServerSessions) }

// SealedServerSessions yields the sealed parts of the open sessions.
func (v View) SealedServerSessions() iter.Seq[SealedValue] {
	return v.sealedValues(func(f sealedField) bool { return f.place == SealedServerSession })
}

func serverSessionValues(v View, yield func(SealedValue) bool) bool {
	for s := range v.ServerSessionsOpenedAfter(0) {
		if !yield(s.SealedValue()) {
			return false
		}
	}
	return true
}

func (c *Reseal) serverSession(tx *txn) error {
	return resealRecord(c, tx, func(next *ServerSession) error { return c.replace(tx, KeyringData(next.Region), &next.Sealed) })
}

// purgeServerSessions deletes the records that had expired at a time, and the oldest ended ones of each party that has too many.
func purgeServerSessions(tx *txn, expiredBefore int64) int {
	if expiredBefore == 0 { // the purge that runs every minute
		return 0
	}
	gone := removeAll(tx, tableServerSessions, func(s *ServerSession) bool {
		return s.Time+serverSessionLifetime.Milliseconds() < expiredBefore
	})
	ended := matching(tx, tableServerSessions, func(s *ServerSession) bool { return s.State != SessionOpen })
	if len(ended) <= maxEndedServerSessions {
		return gone
	}
	slices.SortStableFunc(ended, func(a, b *ServerSession) int { return cmp.Compare(b.ModifyIndex, a.ModifyIndex) })
	kept := map[string]int{}
	for _, s := range ended {
		party := cmp.Or(s.User, s.Agent)
		kept[party]++
		if kept[party] > maxEndedServerSessions {
			remove(tx, tableServerSessions, s)
			gone++
		}
	}
	return gone
}

func eraseServerSessions(tx *txn, user string) {
	for _, s := range slices.Collect(store.Lookup(tx.db, serverSessionsByUser, user)) {
		remove(tx, tableServerSessions, s)
	}
}

// serverSessions keeps the records of the running cluster, whose clients go on in their sessions. The archive's sessions are long gone.
func (m *merge) serverSessions() error {
	putAll(m.tx, tableServerSessions, All[ServerSession](m.current))
	return nil
}
