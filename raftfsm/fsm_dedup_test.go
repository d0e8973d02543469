package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

func requestID(n uint64) (id RequestID) {
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

func TestRepeatedRequestReturnsTheFirstResultAndChangesNothing(t *testing.T) {
	id, refused := requestID(1), requestID(2)
	put := &PutAgent{Agent: Agent{Name: "A"}}
	r := newReplica(t)
	first := r.try(put, id)
	failed := r.try(&DeletePolicy{Name: "none"}, refused)
	if first.Err != nil || first.Repeated || failed.Repeated || !errors.Is(failed.Err, ErrNotFound) {
		t.Fatalf("results = %+v and %+v, want a success and ErrNotFound, neither repeated", first, failed)
	}
	check := func(name string, r *replica) {
		t.Helper()
		before := contents(t, r.Read())
		again, refusedAgain := r.try(
			&PutAgent{Agent: Agent{Name: "A", Roles: []string{"changed"}}}, id,
		), r.try(&DeletePolicy{Name: "none"}, refused)
		if !again.Repeated || again.Index != first.Index || again.Err != nil || again.Value != nil {
			t.Errorf("%s: repeated %+v, want the index of %+v", name, again, first)
		}
		if !refusedAgain.Repeated || refusedAgain.Index != failed.Index || !errors.Is(refusedAgain.Err, ErrNotFound) {
			t.Errorf("%s: the refused one repeated %+v, want %+v", name, refusedAgain, failed)
		}
		if !bytes.Equal(contents(t, r.Read()), before) {
			t.Errorf("%s: repeating the request changed the state", name)
		}
		if known, ok := r.Read().Repeated(id); !ok || known.Index != first.Index || !known.Repeated {
			t.Errorf("%s: Repeated = %+v, %v, want the first result", name, known, ok)
		}
	}
	check("same replica", r)
	check("restored replica", restored(t, snapshotOf(t, r.State)))
	r.must(&PutPolicy{Policy: Policy{Name: "none", Cedar: "x"}})
	if res := r.try(&DeletePolicy{Name: "none"}, refused); !res.Repeated || !errors.Is(res.Err, ErrNotFound) {
		t.Fatalf("repeating a refused request = %+v, want the remembered ErrNotFound", res)
	}
}

func TestCommandsWithoutARequestIDAreNotDeduplicated(t *testing.T) {
	r := newReplica(t)
	for range 2 {
		if res := r.try(&PutAgent{Agent: Agent{Name: "A"}}, RequestID{}); res.Repeated || res.Index != r.next {
			t.Fatalf("got %+v, want a write without a request id to be applied again", res)
		}
	}
	if _, ok := r.Read().Repeated(RequestID{}); ok || count(store.All(r.Read().db, tableRequests)) != 0 {
		t.Fatal("the zero request id was remembered")
	}
}

func TestOldestRequestIDsAreEvicted(t *testing.T) {
	r := newReplica(t)
	put := encode(t, &Barrier{Node: "n"}, RequestID{})
	try := func(n uint64) Result {
		t.Helper()
		id := requestID(n)
		copy(put[3:], id[:])
		r.next++
		res, err := r.Apply(r.next, put)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	for n := uint64(1); n <= maxRequests; n++ {
		try(n)
	}
	if res := try(1); !res.Repeated || res.Index != 1 {
		t.Fatalf("repeating the oldest of %d requests = %+v, want its remembered result", maxRequests, res)
	}
	if res := try(maxRequests + 1); res.Repeated {
		t.Fatalf("result of a new request = %+v, want it not repeated", res)
	}
	for name, r := range map[string]*replica{"same": r, "restored": restored(t, snapshotOf(t, r.State))} {
		v := r.Read()
		_, oldest := v.Repeated(requestID(1))
		_, second := v.Repeated(requestID(2))
		if n := count(store.All(v.db, tableRequests)); oldest || !second || n != maxRequests {
			t.Fatalf("%s: oldest remembered = %v, second = %v, %d kept; want false, true, maxRequests", name, oldest, second, n)
		}
	}
	if res := try(1); res.Repeated {
		t.Fatalf("result of an evicted request = %+v, want it applied again", res)
	}
	if _, known := r.Read().Repeated(requestID(2)); known {
		t.Fatal("the second oldest request was not evicted")
	}
}

func TestEveryCommandOutcomeRoundTripsThroughItsStoredNumber(t *testing.T) {
	seen := map[uint8]bool{}
	for n, want := range outcomes() {
		number := outcomeNumber(want)
		if number != uint8(n) || !errors.Is(outcome(number), want) || seen[number] {
			t.Errorf("outcome %v has number %d and reads back as %v, want a unique number that round-trips", want, number, outcome(number))
		}
		seen[number] = true
		if want != nil && outcomeNumber(fmt.Errorf("because: %w", want)) != number {
			t.Errorf("wrapping %v changes its outcome number", want)
		}
	}
	if n := outcomeNumber(errors.New("of no kind")); !errors.Is(outcome(n), ErrInvalid) {
		t.Errorf("an unknown failure is remembered as %v, want ErrInvalid", outcome(n))
	}
	if err := outcome(200); !errors.Is(err, ErrInvalid) {
		t.Errorf("an outcome of a later version is read as %v, want ErrInvalid", err)
	}
}

// A command that replicas cannot decode would stop all of them, so Encode must refuse it before it enters the Raft log.
func TestEncodeRefusesCommandsThatReplicasCouldNotDecode(t *testing.T) {
	labels := map[string]string{}
	for n := range 5000 {
		labels[fmt.Sprint(n)] = ""
	}
	for name, c := range map[string]Command{
		"not UTF-8":       &Revoke{Revocation: Revocation{ID: "r", Reason: "caf\xe9"}},
		"too many labels": &PutAgent{Agent: Agent{Name: "A", Labels: labels}},
		"not UTF-8 key":   &PutUpstream{Credential: &Credential{Sealed: map[string][]byte{"\xff": nil}}},
	} {
		if _, err := Encode(c, RequestID{}); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
	if _, err := Encode(&PutPolicy{Policy: Policy{Name: "p", Cedar: string(make([]byte, MaxCommandBytes))}}, RequestID{}); err == nil {
		t.Error("Encode accepted a command larger than MaxCommandBytes")
	}
}

// A stored record is larger than the command that wrote it, because it gains log indexes and timestamps. A snapshot must be readable even
// if it has the record of the largest allowed command.
func TestLargestPossibleRecordCanBeRestoredFromASnapshot(t *testing.T) {
	r := newReplica(t)
	text := make([]byte, MaxCommandBytes-64)
	for i := range text {
		text[i] = 'x'
	}
	for {
		c := &PutPolicy{Time: 1 << 40, Policy: Policy{Name: "p", Cedar: string(text)}}
		if _, err := Encode(c, RequestID{}); err != nil {
			break
		}
		r.next += 1 << 50
		r.must(c)
		text = append(text, 'x')
	}
	if p, ok := r.Read().Policy("p"); !ok || len(p.Cedar) < MaxCommandBytes-64 {
		t.Fatal("the largest policy is missing or truncated")
	}
	restored(t, snapshotOf(t, r.State))
}

func TestEntryAtOrBelowTheAppliedIndexIsRejected(t *testing.T) {
	r := populated(t)
	data := encode(t, &PutAgent{Agent: Agent{Name: "B"}}, RequestID{})
	for _, index := range []uint64{0, 1, r.Applied()} {
		if _, err := r.Apply(index, data); !errors.Is(err, ErrPast) {
			t.Fatalf("entry %d after %d: %v, want ErrPast", index, r.Applied(), err)
		}
	}
	if _, ok := r.Read().Agent("B"); ok || r.Applied() != 7 {
		t.Fatal("an entry at or below the applied index was applied")
	}
	if _, err := r.Apply(r.Applied()+100, data); err != nil {
		t.Fatal(err)
	}
}
