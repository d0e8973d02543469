package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGroupsSuggestedToADeniedUserAreThoseThatWouldPermitTheCall(t *testing.T) {
	s := newStore(t, map[string]string{
		"direct":    `permit (principal in Group::"corp#finance", action, resource in Upstream::"ledger");`,
		"role":      `permit (principal in Role::"auditors", action, resource == Tool::"ledger/read");`,
		"condition": `permit (principal, action, resource == Tool::"ledger/close") when { principal in Group::"corp#leads" };`,
		"elsewhere": `permit (principal in Group::"partner#finance", action, resource);`,
		"forbid":    `forbid (principal, action, resource == Tool::"ledger/purge");`,
		"staff":     `permit (principal in Group::"corp#staff", action, resource in Upstream::"wiki");`,
	})
	s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "auditors", Groups: []string{"corp#audit"}}})
	for tool, want := range map[string]string{
		"ledger/read": "corp#audit corp#finance", "ledger/close": "corp#finance corp#leads", "ledger/pay": "corp#finance",
		"ledger/purge": "", "wiki/read": "", "crm/read": "",
	} {
		r := Request{
			Agent: raftfsm.AgentInteractive, User: "corp#ada", Facts: person.Facts{Groups: []string{"corp#staff"}},
			Action: "tools/call",
		}
		r.Upstream, r.Item, _ = strings.Cut(tool, "/")
		if got := strings.Join(New(s).MissingGroups(r), " "); got != want {
			t.Errorf("the missing groups for %s are %q, want %q", tool, got, want)
		}
	}
}
