package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestApprovalWebhookIsSealedAndNeverShown(t *testing.T) {
	b := newBench(t)
	const path, first, second = "/v1/clusters/default", "https://hooks.example/canary-1", "https://hooks.example/canary-2"
	spec := func(webhook string) string {
		return `{"publicURL":"https://gateway.example","approvalWebhook":` + webhook + `}`
	}
	wantStored := func(want string) {
		t.Helper()
		got := ""
		if s, ok := b.store.Read().Secret(raftfsm.ApprovalWebhookSecret); ok {
			text, err := b.keys.Named(raftfsm.KeyringControl).Open(s.Sealed, controlBinding(s.ID, s.Generation))
			if err != nil {
				t.Fatal(err)
			}
			got = text.ExposeString()
		}
		if got != want {
			t.Fatalf("the stored webhook is %q, want %q", got, want)
		}
	}
	b.wants(b.put(path, spec(`{"set":true}`)), http.StatusUnprocessableEntity, "none is stored")
	b.wants(b.put(path, spec(`"http://hooks.example/canary"`)), http.StatusUnprocessableEntity, "is not an https URL")
	b.wants(b.put(path, `{"approvalWebhook":"`+first+`"}`), http.StatusUnprocessableEntity, "needs publicURL")

	b.wants(b.put(path, spec(`"`+first+`"`)), http.StatusCreated, `"approvalWebhook":{"set":true}`)
	b.wants(b.put(path, spec(`"`+first+`"`)), http.StatusOK, "unchanged")
	b.wants(b.put(path, spec(`{"set":true},"registration":true`)), http.StatusOK, `"outcome":"changed"`)
	wantStored(first)
	b.wants(b.put(path, spec(`"`+second+`","registration":true`)), http.StatusOK, `"secretChanged":true`)
	wantStored(second)

	guess := document(path, spec(`"`+first+`","registration":true`))
	b.wants(b.do(RoleOperator, "PUT", path, guess), http.StatusForbidden, "security")
	b.wants(b.do(RoleOperator, "PUT", path+"?dryRun=true", guess), http.StatusOK, "unchanged") // a wrong guess looks like a right one
	for _, path := range []string{path, "/v1/audit", PathRevisions} {
		if got := b.do(RoleOwner, "GET", path, ""); strings.Contains(got.body+b.log.String(), "canary") {
			t.Errorf("%s or the log shows the webhook: %s", path, got.body)
		}
	}

	b.wants(b.put(path, `{"publicURL":"https://gateway.example"}`), http.StatusOK, `"outcome":"changed"`)
	wantStored("")
}
