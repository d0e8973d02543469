package redaction

import (
	"errors"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type store struct {
	*raftfsm.State
	t    testing.TB
	next uint64
}

func (s *store) apply(c raftfsm.Command) {
	s.t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		s.t.Fatal(err)
	}
	s.next++
	if res, err := s.Apply(s.next, data); err != nil || res.Err != nil {
		s.t.Fatalf("apply: err = %v, result error = %v", err, res.Err)
	}
}

func (s *store) put(r raftfsm.Redaction) {
	s.t.Helper()
	if r.Action == "" {
		r.Action = raftfsm.RedactionMask
	}
	s.apply(&raftfsm.PutRedaction{Redaction: r})
}

func newStore(t testing.TB, rules ...raftfsm.Redaction) *store {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	s := &store{State: state, t: t}
	for _, r := range rules {
		s.put(r)
	}
	return s
}

// opener is a fake keyring whose decryption returns the ciphertext unchanged.
type opener struct{}

func (opener) Open(sealed []byte, b crypto.Binding) (crypto.Secret, error) {
	if b.Kind != "redaction" || b.ID == "" || string(sealed) == "gone" {
		return crypto.Secret{}, crypto.ErrNotOpened
	}
	return crypto.NewSecret(sealed), nil
}

// newRules compiles redactions into Rules that apply to every caller.
func newRules(t testing.TB, rules ...raftfsm.Redaction) *Rules {
	t.Helper()
	for i := range rules {
		if rules[i].Name == "" {
			rules[i].Name = string(rune('a' + i))
		}
	}
	found := New(newStore(t, rules...), opener{}).For(Call{Agent: "A", Upstream: "crm", Tool: "get"})
	if found == nil {
		t.Fatal("no redaction applies to the call")
	}
	return found
}

func fields(paths ...string) raftfsm.Redaction { return raftfsm.Redaction{Fields: paths} }

func class(names ...string) raftfsm.Redaction { return raftfsm.Redaction{Classes: names} }

func withAction(action raftfsm.RedactionAction, r raftfsm.Redaction) raftfsm.Redaction {
	r.Action = action
	return r
}

// textOf formats the result or error of a redaction method as a string, for comparison.
func textOf(v jsontext.Value, _ []string, err error) string {
	var withheld *Error
	if errors.As(err, &withheld) {
		return "withheld: " + withheld.Reason
	}
	if err != nil {
		return "error: " + err.Error()
	}
	return string(v)
}
