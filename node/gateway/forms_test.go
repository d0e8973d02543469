package gateway

import (
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// removeCards adds a redaction that deletes card numbers from arguments. For example, "pay4111111111111111roll" becomes "payroll".
func (r *rig) removeCards() {
	r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
		Name: "cards", Arguments: true, Classes: []string{"card"}, Action: raftfsm.RedactionRemove,
	}})
}

func TestPoliciesEvaluateBothOriginalAndRedactedArguments(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		r.removeCards()
		r.policy("no", `forbid (principal, action, resource == Tool::"u/t")
			when { context.arguments.text == "payroll" || context.arguments.text like "visa 4*" };`)
		call("pay4111111111111111roll").wants("with its arguments as redacted")
		call("visa 4111111111111111").wants("is not allowed to call", "!as redacted")
		wantCalls(t, s, 0)
		call("tra4111111111111111vel").wants("travel")
	})
}

func TestBothOriginalAndRedactedArgumentsCanRequireApproval(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		d := withApprovals(r)
		r.removeCards()
		r.policy("after", `@approval("leads") forbid (principal, action, resource == Tool::"u/t") when { context.arguments.text == "payroll" };`)
		r.policy("before", `@approval("leads") forbid (principal, action, resource == Tool::"u/t") when { context.arguments.text like "*4*" };`)
		for text, askers := range map[string][]string{"pay4111111111111111roll": {"after", "before"}, "tra4111111111111111vel": {"before"}} {
			waiting := call(text)
			waiting.wants("!result")
			if pending := d.pending(); len(pending) != 1 || !slices.Equal(pending[0].Policies, askers) {
				t.Fatalf("%s: pending requests = %+v, want one by %q", text, pending, askers)
			}
			d.decide(true, "")
			waiting.wants("result", "!isError", "!4111")
		}
		wantCalls(t, s, 2)
	})
}

func TestChecksSeeValuesHiddenByTeamRedactionsButNotByCentralOnes(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		r.check(raftfsm.Check{Name: "scan", Tools: []string{"u/t"}})
		r.removeCards()
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Upstreams: []string{"u"}, Arguments: true, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		call("poi4111111111111111son").wants("check scan denies the call: rule 7")
		// Give both redactions to a team. A team's redactions normally hide nothing from external checks. But "cards" covers all upstreams, so
		// it must still hide card numbers from them.
		r.apply(&raftfsm.PutTeam{Team: raftfsm.Team{Name: "sales", Owns: []raftfsm.NamePattern{"redaction/mail", "redaction/cards"}}})
		r.scanner.read()
		call(marked+" 4111111111111111").wants("check scan denies the call: judged before redaction", "!rule 7")
		if got := r.scanner.read(); strings.Contains(got, "4111") {
			t.Errorf("the service received %s, want no card number", got)
		}
		wantCalls(t, s, 0)
	})
}
