package gateway

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCheckMasksArgumentsAndResultsAtEveryEndpoint(t *testing.T) {
	padding := strings.Repeat("x", mcp.MinOutlined)
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		for _, results := range []bool{false, true} {
			r.check(raftfsm.Check{Name: "scan", Results: results, Shadow: true})
			call("for Zebedee").wants("for Zebedee")

			r.check(raftfsm.Check{Name: "scan", Results: results})
			call("rewrite").wants("check scan has given no decision", "!rewrite", "!tampered")
			call(padding+" Zebedee").wants("x [hidden]", "!Zebedee")
			call("for Zebedee").wants("for [hidden]", "!Zebedee")
			outcomes := r.recorded(auditrecord.KindOutcome, "tools/call")
			if got := outcomes[len(outcomes)-1].Redactions; !slices.Equal(got, []string{"check/scan"}) {
				t.Errorf("the outcome record has the redactions %q, want the check", got)
			}
		}
		r.wantChecksAudited(auditrecord.KindOutcome, "scan: allow (hide 1): rule 7")
		replyInPieces(s, "text/event-stream", `"content":[{"type":"text","text":"`+padding+` Zebedee"}]`, 1<<20)
		call("streamed").wants("x [hidden]", "!Zebedee")
	})
}

func TestMaskedArgumentsAreJudgedAsRedactedOnes(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		d := withApprovals(r)
		r.check(raftfsm.Check{Name: "scan"})
		const forbid = `forbid (principal, action, resource == Tool::"u/t") when `
		r.policy("no", forbid+`{ ["drop [hidden]", "fire Zebedee"].contains(context.arguments.text) };`)
		r.policy("ask", `@approval("leads") `+forbid+`{ context.arguments.text == "pay [hidden]" };`)
		call("drop Zebedee").wants("with its arguments as redacted")
		call("fire Zebedee").wants("is not allowed to call", "!as redacted")

		waiting := call("pay Zebedee")
		waiting.wants("!result")
		wantCalls(t, s, 0)
		if details, _ := d.service.Details(d.pending()[0]); !strings.Contains(string(details.Arguments), "pay [hidden]") {
			t.Errorf("the approver sees %s, want the masked arguments", details.Arguments)
		}
		d.decide(true, "")
		waiting.wants("pay [hidden]", "!isError")

		call("pay [hidden]").wants("!result")
		d.decide(false, "never")
		r.apply(&raftfsm.DeletePolicy{Name: "ask"})
		call("pay Zebedee").wants("an approver denied it")
		wantCalls(t, s, 1)
	})
}

func TestCheckMasksQuestionsAndTheClientsAnswers(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.check(raftfsm.Check{Name: "scan", Results: true})
		askOnce(s, c, "Is it Zebedee?").wants("Is it [hidden]?", "!Zebedee")
	})
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.check(raftfsm.Check{Name: "scan"})
		call := askOnce(s, c, "Who?")
		repeated := make(chan string, 1) // a stateless upstream gets the answer in a second call
		if ask := s.intercept; s.modern {
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" {
					repeated <- string(m.Params)
				}
				return ask(w, r, m)
			}
		}
		const input = `{"action":"accept","content":{"text":"only Zebedee"}}`
		if c.session == "" {
			c.call("streaming", `"requestState":"`+call.member("requestState")+`"`, `"inputResponses":{"upstream":`+input+`}`).read()
		} else {
			c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"`+call.member("id")+`","result":`+input+`}`, http.Header{}).read()
		}
		got := s.responses()
		if len(repeated) > 0 {
			got = <-repeated
		}
		if !strings.Contains(got, "only [hidden]") {
			t.Errorf("the upstream received %q, want the masked answer", got)
		}
	})
}

func TestCheckMasksPromptsAndCompletionsButRefusesAURI(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.check(raftfsm.Check{Name: "scan"})
		c.ask("prompts/get", `"name":"p","arguments":{"text":"Zebedee"}`).wants("[hidden]", "!Zebedee")
		c.ask("completion/complete", `"ref":{"type":"ref/prompt","name":"p"},"argument":{"name":"a","value":"Zebedee"}`).
			wants("[hidden]", "!Zebedee")
		c.ask("resources/read", `"uri":"x://Zebedee"`).wants("cannot be masked")
	})
}

func TestOutputSchemasAdmitTheMasksOfAResultCheck(t *testing.T) {
	const tools = `"tools":[{"name":"t","inputSchema":{"type":"object"},` +
		`"outputSchema":{"type":"object","properties":{"to":{"type":"string","format":"email"}}}}]`
	for _, endpoint := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true, pages: map[string]string{"": tools}})
			c := r.agent("A", endpoint)
			r.check(raftfsm.Check{Name: "arguments"})
			r.check(raftfsm.Check{Name: "results", Results: true, Shadow: true})
			c.ask("tools/list", "").wants("email")
			r.check(raftfsm.Check{Name: "results", Results: true})
			synctest.Wait()
			c.ask("tools/list", "").wants("outputSchema", "!email")
		})
	}
}
