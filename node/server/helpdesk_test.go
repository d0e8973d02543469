package server

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An auditor with only an email address finds out, with one search in the console, why a user's calls fail.
func TestConsoleExplainsAUsersFailingCallsOnOnePage(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	provider, _ := f.cluster.Read().IdentityProvider("corp")
	changed := *provider
	changed.GroupsClaim, changed.UserLimits.PerDay = "groups", 100
	f.apply(&raftfsm.PutIdentityProvider{Provider: changed})
	f.apply(&raftfsm.PutUser{User: raftfsm.User{
		ID: "corp#alice", IdP: "corp", Subject: "alice", Name: "Alice <Example>", Email: "alice@corp.example",
		Groups: []string{"staff"}, GroupsTime: time.Now().UnixMilli(),
	}})
	f.upstream("wiki", newScriptedUpstream(t, onlyModernEra,
		func(w http.ResponseWriter, _ *upstreamRequest) { w.WriteHeader(http.StatusBadGateway) }).URL)
	f.upstream("ledger", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	p.apply("Policy", "policies/ledger", `{"cedar":"forbid (principal is User, action, resource in Upstream::\"ledger\") `+
		`unless { principal in Group::\"corp#finance\" };"}`)
	token := p.token("corp#alice").Token
	call := func(upstream string) {
		f.do(f.protocols()["HTTP/2.0"], f.modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token))
	}

	var auditor wire.IssuedAdminToken
	assertSucceeds(t, json.Unmarshal([]byte(f.admin(http.MethodPost, "/v1/admin-tokens", `{"role":"auditor"}`).body), &auditor))
	o := p.operator(f)
	o.post("signin", "token="+auditor.Text)
	explains := func(text string, cause func()) {
		t.Helper()
		f.waitFor("the user's page to say "+text, func() bool {
			cause()
			return strings.Contains(o.open(o.base+"find?q="+url.QueryEscape("Alice@corp.example")).text, text)
		})
	}
	explains(`Membership in the group <code class="name">corp#finance`, func() { call("ledger") })
	explains("No account is connected yet at crm", func() {})
	explains("Server wiki needs attention", func() { call("wiki") })
	changed.UserLimits.PerDay = 1
	f.apply(&raftfsm.PutIdentityProvider{Provider: changed})
	explains("daily cap is spent", func() { call("wiki") })

	page := o.open(o.base + "users/show?id=alice@corp.example")
	o.assertPage(page, http.StatusOK, "<h1>Alice &lt;Example&gt;")
	o.assertPage(o.open(o.base+"users/show?id=alice@corp.example&tool=ledger/t"), http.StatusOK, "by ledger")
	before, _, _ := strings.Cut(page.text, "What they may use")
	if !strings.Contains(before, "corp#staff") || !strings.Contains(before, "Apps") {
		t.Errorf("the groups and apps do not come before the list of tools:\n%s", page.text)
	}
	o.assertPage(o.open(o.base+"audit?user=alice@corp.example"), http.StatusOK, "A for Alice &lt;Example&gt;")
	o.assertPage(o.open(o.base+"audit?user=corp%23nobody"), http.StatusOK, "there is no user")
	o.assertPage(o.post("revoke", "kind=user&id=corp%23alice"), http.StatusForbidden, "needs the role operator")
	for _, path := range []string{
		"", "approvals", "usage", "audit", "history", "access?of=users", "agents", "users", "policies", "upstreams", "credentials", "tools",
		"nodes", "keys", "settings", "review/export",
	} {
		o.assertPage(o.open(o.base+path), http.StatusOK, "")
	}
}
