package refresh

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// change describes a write to the replicated state for the model checker, in a compact form that can be a map key.
type change struct {
	kind    changeKind
	attempt int8
	node    int8
	gen     int8
	outcome raftfsm.RefreshOutcome
	value   int8 // the serial number of the refresh token that the command stores
}

type changeKind int8

const (
	nothing  changeKind = iota
	begins              // a node records the start of a refresh, with the command BeginRefresh
	ends                // a node records the outcome of a refresh, with the command CompleteRefresh
	revokes             // the credential is revoked, with the command Revoke
	connects            // the user connects the account through an OAuth flow
	restarts            // the upstream is deleted, recreated and connected, which resets the credential's version number
	edits               // the upstream is edited in a way that does not change where tokens are sent
	leaves              // the user who connected the account is revoked, and their identity provider is deleted
)

// replicated lets the model checker use the real raftfsm.State cheaply. It numbers the distinct states, and caches the result of each
// command in each state. A result is computed once, by replaying the commands on a new State.
type replicated struct {
	t        testing.TB
	upstream raftfsm.Upstream
	logs     [][]change
	seen     map[string]int16
	facts    []facts
	applied  map[transition]result
}

type transition struct {
	state int16
	change
}

type result struct {
	state int16
	err   error
}

// facts are the fields of the stored credential that the model checker reads.
type facts struct {
	state   raftfsm.CredentialState
	gen     int8
	attempt int8 // the id of the refresh attempt in progress, or 0
	node    int8
	last    int8 // the id of the last completed refresh attempt, or 0
	value   int8 // the serial number of the stored refresh token, or 0
	next    int8 // the version number (generation) that the credential would get if the user reconnected
}

func newReplicated(t testing.TB, isShared bool) *replicated {
	r := &replicated{t: t, seen: map[string]int16{}, applied: map[transition]result{}}
	r.upstream = upstreamIn().Upstream
	r.upstream.SharedAccount = isShared
	r.number([]change{{kind: connects, value: 1}})
	return r
}

// apply applies a command to the state with the given number, and returns the number of the next state and the command's error.
func (r *replicated) apply(state int16, c change) (int16, error) {
	key := transition{state, c}
	if known, ok := r.applied[key]; ok {
		return known.state, known.err
	}
	log := append(append([]change(nil), r.logs[state]...), c)
	next, err := r.number(log)
	r.applied[key] = result{next, err}
	return next, err
}

// number applies a list of commands to a new state. It returns the number that identifies the resulting state, and the last command's
// error.
func (r *replicated) number(log []change) (int16, error) {
	s := newReplica(r.t)
	s.must(&raftfsm.PutUpstream{Time: 1, Upstream: r.upstream})
	var err error
	for i, c := range log {
		err = r.carryOut(s, i, c)
	}
	found := factsOf(s.Read(), r.upstream.CredentialFor(user))
	key := fmt.Sprint(found)
	if n, ok := r.seen[key]; ok {
		return n, err
	}
	n := int16(len(r.logs))
	r.seen[key] = n
	r.logs, r.facts = append(r.logs, log), append(r.facts, found)
	return n, err
}

func (r *replicated) carryOut(s *replica, step int, c change) error {
	id := r.upstream.CredentialFor(user)
	switch c.kind {
	case begins:
		return s.do(&raftfsm.BeginRefresh{
			Time: 10, Credential: id, Generation: uint64(c.gen), Attempt: attemptName(c.attempt), Node: nodeName(c.node), Deadline: 20,
		})
	case ends:
		done := &raftfsm.CompleteRefresh{Time: 11, Credential: id, Attempt: attemptName(c.attempt), Outcome: c.outcome, NextTime: 12}
		if c.outcome == raftfsm.RefreshRenewed {
			sealed, hash := sealedValue(c.value)
			done.Renewed = &raftfsm.Renewed{
				Generation: uint64(c.gen) + 1, Sealed: map[string][]byte{"eu": []byte("at")}, RefreshToken: sealed, RefreshHash: hash, RefreshTime: 9,
			}
		}
		return s.do(done)
	case revokes:
		return s.do(&raftfsm.Revoke{Time: 13, Revocation: raftfsm.Revocation{
			ID: fmt.Sprint("r", step), Kind: raftfsm.RevokeCredential, Subject: id,
		}})
	case edits:
		return s.do(&raftfsm.PutUpstream{Time: 13, Upstream: r.upstream})
	case leaves:
		s.must(&raftfsm.Revoke{Time: 13, Revocation: raftfsm.Revocation{ID: fmt.Sprint("r", step), Kind: raftfsm.RevokeUser, Subject: user}})
		return s.do(&raftfsm.DeleteIdentityProvider{Name: "corp"})
	case restarts:
		s.must(&raftfsm.DeleteUpstream{Name: "crm"})
		for d := range s.Read().PendingTokenRevocations() {
			s.must(&raftfsm.EndPendingTokenRevocation{ID: d.ID})
		}
		s.must(&raftfsm.PutUpstream{Time: 14, Upstream: r.upstream})
	}
	sealed, hash := sealedValue(c.value)
	return s.connect(fmt.Sprint("f", step), sealed, hash)
}

func attemptName(n int8) string { return fmt.Sprintf("%032x", n) }
func nodeName(n int8) string    { return string(rune('a' + n)) }

func sealedValue(n int8) (sealed, hash []byte) {
	sealed = []byte{'v', byte('0' + n)}
	sum := sha256.Sum256(sealed)
	return sealed, sum[:]
}

func factsOf(v raftfsm.View, id string) (f facts) {
	f.next = int8(v.NextGeneration(id))
	c, ok := v.Credential(id)
	if !ok {
		return f
	}
	f.state, f.gen = c.State, int8(c.Generation)
	if c.Attempt != nil {
		_, _ = fmt.Sscanf(c.Attempt.ID, "%x", &f.attempt)
		f.node = int8(c.Attempt.Node[0] - 'a')
	}
	_, _ = fmt.Sscanf(c.LastAttempt, "%032x", &f.last)
	if s, ok := v.Secret(raftfsm.RefreshSecret(c.ID, c.Generation)); ok {
		f.value = int8(s.Sealed[1] - '0')
	}
	return f
}

func TestModelTransitionsMatchTheRealStateMachine(t *testing.T) {
	r := newReplicated(t, false)
	begun, err := r.apply(0, change{kind: begins, attempt: 1, gen: 1})
	if err != nil || r.facts[begun] != (facts{state: raftfsm.CredentialActive, gen: 1, attempt: 1, value: 1, next: 2}) {
		t.Fatalf("state after Begin = %+v, %v, want attempt 1 in flight", r.facts[begun], err)
	}
	if same, err := r.apply(begun, change{kind: begins, attempt: 2, node: 1, gen: 1}); same != begun || !errors.Is(err, raftfsm.ErrConflict) {
		t.Fatalf("a second Begin led to state %d, %v, want ErrConflict and no change", same, err)
	}
	renewed, err := r.apply(begun, change{kind: ends, attempt: 1, gen: 1, outcome: raftfsm.RefreshRenewed, value: 2})
	if err != nil || r.facts[renewed] != (facts{state: raftfsm.CredentialActive, gen: 2, last: 1, value: 2, next: 3}) {
		t.Fatalf("state after Complete = %+v, %v, want generation 2", r.facts[renewed], err)
	}
	revoked, err := r.apply(renewed, change{kind: revokes})
	if err != nil || r.facts[revoked].state != raftfsm.CredentialRevoked {
		t.Fatalf("state after Revoke = %+v, %v, want revoked", r.facts[revoked], err)
	}
	again, err := r.apply(revoked, change{kind: restarts, value: 3})
	if err != nil || r.facts[again].gen != 1 || r.facts[again].value != 3 {
		t.Fatalf("state after connecting again = %+v, %v, want generation 1 with a new token", r.facts[again], err)
	}
}
