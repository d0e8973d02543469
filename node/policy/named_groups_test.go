package policy

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReferencesToAGroupAreFoundInEveryKindOfRule(t *testing.T) {
	groups := []string{"corp#temps"}
	cedar := func(text string) raftfsm.Command {
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: text}}
	}
	for _, rule := range []raftfsm.Command{
		cedar(`forbid (principal in Group::"corp#temps", action, resource);`),
		cedar(`permit (principal, action, resource) unless { principal in [Group::"corp#temps", User::"corp#ann"] };`),
		&raftfsm.PutRole{Role: raftfsm.Role{Name: "r", Groups: groups}},
		&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Groups: groups}},
		&raftfsm.PutCheck{Check: raftfsm.Check{Name: "c", Groups: groups}},
	} {
		state := statetest.New(t, "https://gateway.example")
		e := New(state)
		before := e.NamesGroup("corp#temps")
		state.Must(rule)
		if after, other := e.NamesGroup("corp#temps"), e.NamesGroup("corp#ann"); before || !after || other {
			t.Errorf("%+v: named before: %t, afterwards: %t, another group: %t; want false, true, false", rule, before, after, other)
		}
	}
}
