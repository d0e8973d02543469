package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type refusedWith int

func (s refusedWith) Error() string       { return fmt.Sprint("status ", int(s)) }
func (s refusedWith) UpstreamStatus() int { return int(s) }

func TestErrorSuggestsARemedyIfAnUpstreamRejectsAnOversizedIdentityAssertion(t *testing.T) {
	caller := identity.Caller{Agent: &raftfsm.Agent{Name: "A"}, User: &raftfsm.User{ID: "corp#ann"}}
	for i := range 200 {
		caller.Groups = append(caller.Groups, fmt.Sprintf("corp#%036d", i))
	}
	for name, c := range map[string]struct {
		wanted raftfsm.Assertion
		status refusedWith
		want   bool
	}{
		"all groups, 400":    {raftfsm.Assertion{Groups: true}, 400, true},
		"all groups, 431":    {raftfsm.Assertion{Groups: true}, 431, true},
		"all groups, outage": {raftfsm.Assertion{Groups: true}, 502, false},
		"chosen groups":      {raftfsm.Assertion{Groups: true, OnlyGroups: []string{"corp#*99"}}, 400, false},
		"no groups":          {raftfsm.Assertion{}, 400, false},
	} {
		req := &Request{Caller: caller, Upstream: &raftfsm.Upstream{Name: "crm", Assertion: c.wanted}}
		if got := describe(req, c.status).Message; strings.Contains(got, "too large for a header") != c.want {
			t.Errorf("%s: the message is %q, want the hint: %t", name, got, c.want)
		}
	}
}
