package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func (b *bench) applyAll(role wire.Role, query string, documents ...string) wire.ApplyAnswer {
	b.t.Helper()
	got := b.do(role, http.MethodPost, wire.PathApply+query, `{"documents":[`+strings.Join(documents, ",")+`]}`)
	var answer wire.ApplyAnswer
	if err := json.Unmarshal([]byte(got.body), &answer); err != nil || got.StatusCode != http.StatusOK || len(answer.Items) != len(documents) {
		b.t.Fatalf("apply returned %d %s, want 200 with one item per document", got.StatusCode, got.body)
	}
	return answer
}

func TestInvalidDocumentDoesNotPreventOtherDocumentsFromBeingApplied(t *testing.T) {
	b := newBench(t)
	good, keyed := document("/v1/agents/A", `{}`), document(
		"/v1/upstreams/u", `{"url":"https://u.example","credential":{"grant":"static","header":{"name":"X","value":"canary"}}}`,
	)
	documents := []string{
		keyed, good, document("/v1/agents/B", `{"rolls":["canary"]}`),
		document("/v1/policies/p", `{"cedar":"permit (principal == Agent::\"A\", action, resource);"}`), `{"kind":"Thing"}`, `"text"`,
	}
	says := func(answer wire.ApplyAnswer) (list []string) {
		for _, item := range answer.Items {
			switch {
			case item.Error != nil && len(item.Error.Errors) > 0:
				list = append(list, fmt.Sprint(item.Error.Status, " ", item.Error.Errors[0].Location))
			case item.Error != nil:
				list = append(list, fmt.Sprint(item.Error.Status))
			case item.Forbidden != "":
				list = append(list, string(item.Outcome)+" if permitted")
			default:
				list = append(list, string(item.Outcome))
			}
		}
		return list
	}
	check := func(step string, answer wire.ApplyAnswer, want string) {
		t.Helper()
		if got := strings.Join(says(answer), ", "); got != want {
			t.Errorf("%s: %s, want %s", step, got, want)
		}
		if text, err := json.Marshal(answer); err != nil || strings.Contains(string(text), "canary") {
			t.Errorf("%s: the response leaks a secret: %s", step, text)
		}
	}
	const wrong = "422 body.spec.rolls, "
	dry := b.applyAll(wire.RoleOperator, "?dryRun=true", documents...)
	check("a dry run", dry, "created, created, "+wrong+"created if permitted, 422 body.apiVersion, 422 body")
	if dry.Items[1].Before != nil || !strings.Contains(string(dry.Items[1].After), `"name":"A"`) {
		t.Errorf("dry run: after = %s, before = %s; want agent A and nothing", dry.Items[1].After, dry.Items[1].Before)
	}
	check("an operator", b.applyAll(wire.RoleOperator, "", documents...), "created, created, "+wrong+"403, 422 body.apiVersion, 422 body")
	check("the owner", b.applyAll(wire.RoleOwner, "", documents...), "unchanged, unchanged, "+wrong+"created, 422 body.apiVersion, 422 body")
	check("a viewer", b.applyAll(wire.RoleViewer, "", good), "403")
}

func TestApplyPreviewShowsTheCombinedEffectOfAllDocuments(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"A", "B"} {
		b.put("/v1/agents/"+name, `{}`)
	}
	b.put("/v1/upstreams/u", `{"url":"https://u.example"}`)
	for _, agent := range []string{"A", "A", "B"} {
		r := audit.Record{
			Time: b.now.Add(-time.Hour), Kind: auditrecord.KindUse, Agent: agent, Upstream: "u", Method: "tools/call", Item: "read", Era: "modern",
		}
		if err := b.audit.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	// No policy would change the end of these calls.
	for _, r := range []audit.Record{{Item: "typo__read"}, {Upstream: "u", Item: "connect_u", Code: "1004"}} {
		r.Time, r.Kind, r.Agent, r.Method, r.Decision = b.now.Add(-time.Hour), auditrecord.KindUse, "A", "tools/call", auditrecord.Denied
		if err := b.audit.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	permit := func(name string) string {
		return document("/v1/policies/"+name, `{"cedar":"permit (principal == Agent::\"`+strings.ToUpper(name)+`\", action, resource);"}`)
	}
	answer := b.applyAll(wire.RoleOwner, "?dryRun=true&preview=true", permit("a"), permit("b"))
	if len(answer.Calls) != 2 || answer.Calls[0].Agent != "A" || answer.Calls[0].Times != 2 || answer.Calls[1].Then != "allowed" ||
		!answer.Unseen.IsZero() {
		t.Errorf("got %+v, want a complete preview of all documents together", answer)
	}
	if answer = b.applyAll(wire.RoleOwner, "?dryRun=true", permit("a")); len(answer.Calls) != 0 {
		t.Errorf("previewed calls = %+v, want none because no preview was requested", answer.Calls)
	}
}

func TestApplyErrorsIdentifyInvisibleCharacters(t *testing.T) {
	const head = `{"apiVersion":"sallyport/v1","metadata":{"name":"x"},`
	got := newBench(t).applyAll(wire.RoleOwner, "",
		head+`"kind":"Policy","spec":{"cedar":"forbid (principal, action, resource == Tool::\"gh/delete\u200b\");"}}`,
		head+`"kind":"Redaction","spec":{"tools":["get\u00a0"],"classes":["email"]}}`,
	)
	for i, want := range []string{"spec.cedar: contains an invisible character (U+200B)", "spec.tools.0: contains an invisible character"} {
		if warnings := strings.Join(got.Items[i].Warnings, "\n"); !strings.Contains(warnings, want) {
			t.Errorf("warnings %q, want %q", warnings, want)
		}
	}
}
