package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Everything is the subject of the revocation that stops the use of all upstreams.
const Everything = "everything"

// Stop blocks calls until an operator lifts it: those to one or all upstreams (an emergency stop), or those of one agent (a suspension).
// It goes by name, and so survives every edit and the deletion of the upstream or agent.
type Stop struct {
	Meta `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"` // stopID
	// RevokedIndex is the log index at which the stop was last imposed, and AdmitIndex the one at which it was last lifted.
	RevokedIndex uint64 `cbor:"3,keyasint"`
	AdmitIndex   uint64 `cbor:"4,keyasint,omitempty"`
}

// Stops reports whether a revocation of this kind lasts until an Admit. Other kinds revoke only existing tokens and sessions.
func (k SubjectKind) Stops() bool {
	return k == RevokeUpstream || k == RevokeEverything || k == SuspendAgent
}

func stopID(kind SubjectKind, subject string) string { return string(kind) + "/" + subject }

// Admit lifts a Stop. It fails with ErrNotFound if the stop is not in effect.
type Admit struct {
	Time    int64       `cbor:"1,keyasint"`
	Kind    SubjectKind `cbor:"2,keyasint"`
	Subject string      `cbor:"3,keyasint"`
}

func (c *Admit) apply(tx *txn) (any, error) {
	s, ok := store.Get(tx.db, tableStops, stopID(c.Kind, c.Subject))
	if !ok || !s.inEffect() {
		return nil, ErrNotFound
	}
	next := *s
	next.AdmitIndex = tx.index
	next.ModifyIndex = tx.index
	next.ModifyTime = c.Time
	put(tx, tableStops, &next)
	return nil, nil
}

func (s *Stop) inEffect() bool { return s.RevokedIndex > s.AdmitIndex }

// stop imposes a Stop.
func stop(tx *txn, now int64, kind SubjectKind, subject string) error {
	if !tx.view().canStop(kind, subject) {
		return ErrNotFound
	}
	next := Stop{ID: stopID(kind, subject)}
	if old, ok := store.Get(tx.db, tableStops, next.ID); ok {
		next = *old
	} else if err := stamp(tx, now, &next.Meta, nil, nil); err != nil {
		return err
	}
	next.RevokedIndex = tx.index
	next.ModifyIndex = tx.index
	next.ModifyTime = now
	put(tx, tableStops, &next)
	return nil
}

// canStop reports whether the subject of a Stop exists.
func (v View) canStop(kind SubjectKind, subject string) bool {
	if kind == SuspendAgent {
		_, isStored := v.Agent(subject)
		return isStored || subject == AgentInteractive
	}
	_, isStored := v.Upstream(subject)
	return isStored || (kind == RevokeEverything && subject == Everything)
}

// anyStop reports whether any Stop is in effect. Views cache the result to save two lookups on every call.
func anyStop(db *store.DB) bool {
	for s := range store.All(db, tableStops) {
		if s.inEffect() {
			return true
		}
	}
	return false
}

// Stopped reports whether calls to an upstream are stopped, and by which kind of revocation.
func (v View) Stopped(upstream string) (SubjectKind, bool) {
	for _, s := range []Subject{{RevokeEverything, Everything}, {RevokeUpstream, upstream}} {
		if v.isStopped(s) {
			return s.Kind, true
		}
	}
	return "", false
}

// MayHaveStops is false if no call is stopped, which spares the callers their lookups.
func (v View) MayHaveStops() bool { return v.hasStop || v.hasPendingRevocations() }

// IsAgentSuspended reports whether the calls of an agent are stopped, even if that is not committed yet.
func (v View) IsAgentSuspended(name string) bool { return v.isStopped(Subject{SuspendAgent, name}) }

// AgentSuspensionTime returns when the committed suspension of an agent began, in Unix milliseconds, or 0 if none is in effect.
func (v View) AgentSuspensionTime(name string) int64 {
	if s, ok := v.stopInEffect(Subject{SuspendAgent, name}); ok {
		return s.ModifyTime
	}
	return 0
}

// SuspendedAgents lists the names under a committed suspension, in order. Some may have no record of an agent.
func (v View) SuspendedAgents() iter.Seq[string] {
	return func(yield func(string) bool) {
		prefix := stopID(SuspendAgent, "")
		for s := range store.WithPrefix(v.db, tableStops, prefix) {
			if s.inEffect() && !yield(strings.TrimPrefix(s.ID, prefix)) {
				return
			}
		}
	}
}

func (v View) isStopped(s Subject) bool {
	_, isCommitted := v.stopInEffect(s)
	return isCommitted || v.hasPendingRevocation(s)
}

func (v View) stopInEffect(s Subject) (*Stop, bool) {
	if !v.hasStop {
		return nil, false
	}
	stop, ok := store.Get(v.db, tableStops, stopID(s.Kind, s.ID))
	return stop, ok && stop.inEffect()
}

// WatchStops fires when a stop is imposed or lifted.
func (v View) WatchStops() Watch { return watchTable(v, tableStops) }

// stops keeps the current stops, and adds those that are in effect in the archive unless this cluster has lifted them since. A stop that
// the archive shows as lifted is restored without its indexes. Otherwise the old lifting could look newer than a revocation that has yet
// to be committed, and cancel it.
func (m *merge) stops() error {
	putAll(m.tx, tableStops, store.All(m.current.db, tableStops))
	for s := range store.All(m.archive.db, tableStops) {
		now, ok := store.Get(m.current.db, tableStops, s.ID)
		if ok && m.keepsCurrentStop(now, s) {
			continue
		}
		next := Stop{Meta: m.restored(s.Meta), ID: s.ID}
		next.ModifyTime = s.ModifyTime // the next restore compares it with that of another archive
		if s.inEffect() {
			next.RevokedIndex = m.mapIndex(s.RevokedIndex)
		}
		put(m.tx, tableStops, &next)
	}
	return nil
}

// keepsCurrentStop reports whether the current record of a stop takes precedence over the archived one.
func (m *merge) keepsCurrentStop(current, archived *Stop) bool {
	return !archived.inEffect() || current.inEffect() || m.knowsArchive || current.ModifyTime > archived.ModifyTime
}
