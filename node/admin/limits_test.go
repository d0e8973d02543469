package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestApplyStopsWhenTheClientDisconnects(t *testing.T) {
	b := newBench(t)
	ctx, leave := context.WithCancel(t.Context())
	body := `{"documents":[` + document("/v1/agents/A", "{}") + "," + document("/v1/roles/r", "{}") + `]}`
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, wire.PathApply+"?dryRun=true", strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+b.tokens[wire.RoleViewer])
	leave()
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, r)
	if got := w.Body.String(); strings.Count(got, "the request was cancelled") != 2 {
		t.Errorf("got %s, want both documents to be skipped", got)
	}
}

func TestTranslatingRulesToCedarStopsAtThePolicySizeLimit(t *testing.T) {
	rule := raftfsm.PolicyRule{Tools: []string{"crm/" + strings.Repeat("x", 1000)}}
	for i := range 1000 {
		rule.Agents = append(rule.Agents, fmt.Sprint("a", i))
	}
	text := policy.RulesToCedar([]raftfsm.PolicyRule{rule})
	if _, err := policy.Validate(newBench(t).store.Read(), "p", text); len(text) > 2*policy.MaxBytes || err == nil {
		t.Errorf("the translation has %d bytes (err %v), want about %d and an error", len(text), err, policy.MaxBytes)
	}
}

func TestAllowingAWebhookMethodWarnsThatWebhooksOutliveARevocation(t *testing.T) {
	b := newBench(t)
	for method, want := range map[string]bool{
		"events/subscribe": true, "acme/createWebhook": true, "acme/webhooks/create": true, "files/watch": true,
		"events/unsubscribe": false, "events/list": false, "acme/listWebhooks": false, "acme/search": false,
	} {
		got := b.put("/v1/clusters/default", `{"methods":{"crm":["`+method+`"]}}`)
		if warned := strings.Contains(got.body, "after the agent is revoked"); warned != want || got.StatusCode >= 300 {
			t.Errorf("%s: got %d %s, want a warning: %v", method, got.StatusCode, got.body, want)
		}
	}
}
