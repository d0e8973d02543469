package userpages

import (
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// declaredValues returns the values of the string constants of a type, from the source of the package in dir.
func declaredValues(t *testing.T, dir, typeName string) (values []string) {
	t.Helper()
	paths, _ := filepath.Glob(dir + "/*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.ValueSpec)
			if !ok || len(spec.Values) == 0 {
				continue
			}
			if name, ok := spec.Type.(*ast.Ident); ok && name.Name == typeName {
				value, _ := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
				values = append(values, value)
			}
		}
	}
	if len(values) == 0 {
		t.Fatalf("%s declares no constant of the type %s", dir, typeName)
	}
	return values
}

func TestEveryStatusAndCauseIsExplained(t *testing.T) {
	for _, status := range declaredValues(t, "../../gateway/pipeline", "Status") {
		got := callOutcomeOf(audit.Record{Method: "tools/call", Decision: auditrecord.Allowed, Status: status})
		if got.Reason == reasonUnknown {
			t.Errorf("the status %s has no explanation: add it to failureReason or callOutcomeOf", status)
		}
		if (got.Verb == "used") != (status == "ok") {
			t.Errorf(`the status %s is shown as %q, want "used" for a success and for nothing else`, status, got.Verb)
		}
	}
	for _, cause := range declaredValues(t, "../../../api/auditrecord", "Cause") {
		if causeReason(auditrecord.Cause(cause)) == "" {
			t.Errorf("the cause %s has no explanation: add it to causeReason", cause)
		}
	}
}

func TestBothPagesSayWhyACallFailedAndWhetherItRan(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.token("gt-alice", "corp#alice", nil)
	r := f.records.add("alice", "refund", 0)
	r.Error = "dial tcp private:443"
	for _, c := range []struct {
		status string
		cause  auditrecord.Cause
		unsent bool
		want   string
	}{
		{"upstream_error", auditrecord.CauseUnreachable, true, "Reason: the server could not be reached. The tool did not run."},
		{"upstream_error", auditrecord.CauseTimeout, false, "Reason: the server did not answer in time. The tool may have run"},
		{"upstream_error", "", false, "Reason: the gateway got no usable answer from the server. The tool may have run"}, // as in 0.8.0
		{"upstream_error", "of a later version", false, "Reason: the gateway got no usable answer from the server."},
		{"of a later version", "", false, "Reason: " + reasonUnknown + " The tool may have run"},
		{"tool_error", "", false, "Reason: the tool reported an error to your app. The tool may have run"},
		{"ok", auditrecord.CauseConnectionLost, false, "ended before the result came. The tool may have run"},
		{"redacted", "", false, "blocked the call or its result. The tool may have run"},
		{"cancelled", "", false, "The tool may have run"},
		{"cancelled", "", true, "The tool did not run."},
		{"", "", false, "The tool may have run"},
	} {
		r.Status, r.Cause, r.Unsent = c.status, c.cause, c.unsent
		f.access.uses = map[string]audit.Record{"gt-alice": *r}
		for _, path := range []string{PathCalls, PathConnect} {
			page := f.browser.get(f.gateway.URL + path)
			page.assertPage(t, http.StatusOK, c.want)
			page.assertLacks(t, "private", "used refund")
		}
	}
}

func TestOnlyACallThatSucceededIsShownAsUsed(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.token("gt-alice", "corp#alice", nil)
	for _, c := range []struct{ method, decision, status, want string }{
		{"tools/call", auditrecord.Allowed, "ok", "used refund at pay"},
		{"tools/call", auditrecord.Asked, "", "asked for approval to use refund at pay"},
		{"tools/call", auditrecord.Denied, "", "was denied refund at pay"},
		{"tools/call", auditrecord.Allowed, "error", "made a failed call of refund at pay"},
		{"tools/call", auditrecord.Allowed, "", "called refund at pay"},
		{"tools/list", auditrecord.Allowed, "ok", "contacted the gateway"},
	} {
		f.access.uses = map[string]audit.Record{"gt-alice": {
			Time: time.Now(), Kind: auditrecord.KindUse, Upstream: "pay", Item: "refund", Method: c.method, Decision: c.decision, Status: c.status,
		}}
		f.browser.get(f.gateway.URL+PathConnect).assertPage(t, http.StatusOK, "Last activity: "+c.want+" on")
	}
}
