package policy

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNewToolsTakeEffectWithoutReadingThePoliciesOrAllTools(t *testing.T) {
	s := newStore(t, map[string]string{"p": `permit (principal, action, resource) when { context.readOnly };`})
	s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantNone}})
	e := New(s)
	get := Request{Agent: "A", AgentIndex: 1, Action: actionCallTool, Upstream: "crm", Item: "get"}
	earlier, _ := e.Current()
	if e.Check(get).Allowed {
		t.Fatal("a tool that was never listed counts as read-only")
	}

	s.apply(&raftfsm.PutTools{Upstream: "crm", Tools: []raftfsm.Tool{{Name: "get", Digest: []byte("d"), ReadOnly: true}}})
	reads := s.Read().CountReads()
	e.Current()
	if got := reads(); len(got) > 0 {
		t.Errorf("the next version has read %v, want nothing", got)
	}
	if !e.Check(get).Allowed {
		t.Error("the tool is still denied after it was listed as read-only")
	}
	get.Version, get.Agent = earlier, "B"
	if e.Check(get).Allowed {
		t.Error("the earlier version sees the new tool")
	}

	s.put("p", `permit (principal, action, resource) unless { context.readOnly };`)
	get.Version = Version{}
	if e.Check(get).Allowed {
		t.Error("the tool is still allowed after the policy has changed")
	}
}
