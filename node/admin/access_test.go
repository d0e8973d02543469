package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (b *bench) issue(body string) wire.IssuedToken {
	b.t.Helper()
	got := b.do(wire.RoleSecurity, "POST", "/v1/tokens", body)
	var issued wire.IssuedToken
	if err := json.Unmarshal([]byte(got.body), &issued); err != nil || got.StatusCode != http.StatusCreated {
		b.t.Fatalf("issuing a token with %s = %d %s, want 201", body, got.StatusCode, got.body)
	}
	return issued
}

func TestGatewayTokensAreIssuedListedAndRevoked(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/upstreams/u", `{"url":"https://u.example"}`)
	issued := b.issue(`{"agent":"A","ttl":"1h","upstreams":["u","u"]}`)
	sort, hash, err := crypto.ParseToken(issued.Text)
	if err != nil || sort != crypto.GatewayToken {
		t.Fatalf("token kind = %s (err %v), want a gateway token", sort, err)
	}
	if r, ok := b.store.Read().GatewayTokenByHash(hash); !ok || r.ID != issued.ID || len(r.Upstreams) != 1 ||
		r.ExpireTime != b.now.Add(time.Hour).UnixMilli() {
		t.Errorf("stored token = %+v, want the issued id, one upstream and a lifetime of an hour", r)
	}
	usual := b.issue(`{"agent":"A"}`)
	if want := b.now.Add(90 * 24 * time.Hour); !usual.Expires.Equal(want) {
		t.Errorf("a token expires at %s, want %s", usual.Expires, want)
	}

	states := func() map[string]wire.TokenState {
		var list wire.List[wire.Token]
		got := b.do(wire.RoleViewer, "GET", "/v1/tokens?agent=A", "")
		if strings.Contains(got.body, "spt_") {
			t.Fatal("the list reveals a token's text")
		}
		if err := json.Unmarshal([]byte(got.body), &list); err != nil {
			t.Fatal(err)
		}
		found := map[string]wire.TokenState{}
		for _, item := range list.Items {
			found[item.ID] = item.State
		}
		return found
	}
	b.wants(
		b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"token","id":"`+issued.Text+`"}`), http.StatusCreated,
		"token "+issued.ID+" of agent A",
	)
	if got := states(); got[issued.ID] != wire.TokenRevoked || got[usual.ID] != wire.TokenActive {
		t.Errorf("token states after revoking one = %v, want only that one revoked", got)
	}
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"agent","id":"A"}`), http.StatusCreated, "agent A with 1 active token")
	later := b.issue(`{"agent":"A","ttl":"1h"}`)
	if got := states(); got[usual.ID] != wire.TokenRevoked || got[later.ID] != wire.TokenActive {
		t.Errorf("token states after revoking the agent = %v, want the earlier token revoked and the later one active", got)
	}
	b.now = b.now.Add(30 * time.Minute)
	if got := states(); got[later.ID] != wire.TokenActive {
		t.Errorf("token states = %v, want the later token active until it expires", got)
	}
}

func TestInvalidTokenRequestsAreRefused(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	for body, want := range map[string]string{
		`{"agent":"B"}`:                      `there is no agent \"B\"`,
		`{"agent":"A","upstreams":["nope"]}`: `there is no server \"nope\"`,
		`{"agent":"A","ttl":"1ms"}`:          "is not between 1s and",
		`{"agent":"A","ttl":"1000000h"}`:     "is not between 1s and",
		`{"agent":"A","ttl":"-1h"}`:          "is not between 1s and",
		`{"agent":"A","ttl":"soon"}`:         "is not a duration",
		`{"agent":"A","tll":"1h"}`:           "unexpected property",
		`{"agent":"A","agent":"B"}`:          "duplicate",
		`[]`:                                 "",
		`{"agent":"A","upstreams":["` + strings.Repeat(`","`, 65) + `"]}`: "",
	} {
		got := b.do(wire.RoleOperator, "POST", "/v1/tokens", body)
		if got.StatusCode < 400 || got.StatusCode >= 500 || !strings.Contains(got.body, want) {
			t.Errorf("%s: %d %s, want %q", body, got.StatusCode, got.body, want)
		}
	}
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/admin-tokens", `{"role":"root"}`), http.StatusUnprocessableEntity, "validation failed")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/admin-tokens", `{"role":"viewer","ttl":"9000h"}`), http.StatusUnprocessableEntity,
		"is not between")
}

func TestAdminTokensAreIssuedListedAndRevoked(t *testing.T) {
	b := newBench(t)
	got := b.do(wire.RoleOwner, "POST", "/v1/admin-tokens", `{"role":"viewer","name":"monitoring","ttl":"8h"}`)
	var issued wire.IssuedAdminToken
	if err := json.Unmarshal([]byte(got.body), &issued); err != nil || got.StatusCode != http.StatusCreated {
		t.Fatalf("got %d %s, want 201 with a token", got.StatusCode, got.body)
	}
	use := func() int {
		return b.do("", "GET", "/v1/status", "", "Authorization", "Bearer "+issued.Text).StatusCode
	}
	if status := use(); status != http.StatusOK {
		t.Errorf("status with the issued admin token = %d, want 200", status)
	}
	if got := b.do(wire.RoleOwner, "GET", "/v1/admin-tokens", ""); strings.Contains(got.body, "spa_") ||
		!strings.Contains(got.body, "monitoring") {
		t.Errorf("admin token list = %s, want the token's name and not its text", got.body)
	}
	revoke := `{"kind":"token","id":"` + issued.ID + `"}`
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/revocations", revoke), http.StatusForbidden, "use a token of the role owner or security")
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/revocations", revoke), http.StatusCreated, "admin token "+issued.ID+" (viewer)")
	if status := use(); status != http.StatusUnauthorized {
		t.Errorf("a revoked token gets %d, want 401", status)
	}
	var list wire.AuditList
	b.read("/v1/audit?decision=denied", &list)
	if len(list.Records) != 2 || list.Records[1].Token != issued.ID || list.Records[1].Address == "" ||
		!strings.Contains(list.Records[1].Reason, "revoked") {
		t.Errorf("the audit log has %+v, want the refused revocation and then the use of the revoked token", list.Records)
	}
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"token","id":"at-operator"}`), http.StatusCreated, "committed")
}

func TestRevocationsAPIRefusesUnknownSubjectsAndListsPastRevocations(t *testing.T) {
	b := newBench(t)
	for _, subject := range []string{"token", "agent", "credential"} {
		b.wants(
			b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"`+subject+`","id":"none"}`), http.StatusNotFound, "there is no such "+subject,
		)
	}
	text, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	got := b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"token","id":"`+text.ExposeString()+`"}`)
	b.wants(got, http.StatusNotFound, "there is no such token")
	if strings.Contains(got.body+b.log.String(), text.ExposeString()) {
		t.Error("the response or the log contains the token's text")
	}

	b.put("/v1/agents/A", `{}`)
	b.do(wire.RoleSecurity, "POST", "/v1/revocations", `{"kind":"agent","id":"A","reason":"left"}`)
	b.do(wire.RoleOwner, "DELETE", "/v1/agents/A", "")
	var list wire.List[wire.Revocation]
	b.read("/v1/revocations", &list)
	if len(list.Items) != 2 || list.Items[0].Reason != "left" || list.Items[0].By != "admin token at-security (security)" ||
		list.Items[1].Reason != "agent deleted" {
		t.Errorf("revocations = %+v, want \"left\" by at-security, then \"agent deleted\"", list.Items)
	}
	var rest wire.List[wire.Revocation]
	b.read("/v1/revocations?after="+strings.Trim(route.ETag(list.Items[0].Index), `"`), &rest)
	if len(rest.Items) != 1 || rest.Items[0].ID != list.Items[1].ID {
		t.Errorf("revocations after the first = %+v, want only the second", rest.Items)
	}
}

func TestPolicyCheckReturnsTheDecisionAndItsPolicies(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{"roles":["finance"]}`)
	b.put("/v1/policies/finance", `{"cedar":"permit (principal in Role::\"finance\", action == Action::\"tools/call\", `+
		`resource == Tool::\"u/read\") when { context.arguments has n && context.arguments.n == 7 };"}`)
	check := func(body string) wire.PolicyDecision {
		t.Helper()
		got := b.do(wire.RoleSecurity, "POST", "/v1/policy/check", body)
		var d wire.PolicyDecision
		if err := json.Unmarshal([]byte(got.body), &d); err != nil || got.StatusCode != http.StatusOK {
			t.Fatalf("check of %s: got %d %s, want 200 with a decision", body, got.StatusCode, got.body)
		}
		return d
	}
	if d := check(`{"agent":"A","upstream":"u","item":"read","arguments":{"n":7}}`); !d.Allowed || len(d.Policies) != 1 ||
		d.Policies[0] != "finance" {
		t.Errorf("got %+v, want allowed by finance", d)
	}
	if d := check(`{"agent":"A","upstream":"u","item":"read","arguments":{"n":9007199254740993}}`); d.Allowed || len(d.Errors) != 1 ||
		!strings.Contains(d.Errors[0], "9007199254740993") {
		t.Errorf("got %+v, want an error with the number as it was sent", d)
	}
	if d := check(`{"agent":"A","upstream":"u","item":"write"}`); d.Allowed || d.Missing == "" {
		t.Errorf("got %+v, want denied with what is missing", d)
	}
	if d := check(`{"agent":"A","roles":[],"upstream":"u","item":"read","arguments":{"n":9007199254740993}}`); d.Allowed {
		t.Errorf("got %+v without the role, want denied", d)
	}
	b.put("/v1/policies/staff", `{"cedar":"permit (principal == User::\"corp#ada\", action, resource);"}`)
	for user, want := range map[string]bool{"corp#ada": true, "corp#bob": false} {
		if d := check(`{"agent":"interactive","user":"` + user + `","upstream":"u","item":"write"}`); d.Allowed != want {
			t.Errorf("got %+v for the built-in agent and %s, want allowed = %t", d, user, want)
		}
	}
	b.wants(
		b.do(wire.RoleSecurity, "POST", "/v1/policy/check", `{"agent":"B","upstream":"u","item":"read"}`), http.StatusNotFound,
		`there is no agent \"B\"`,
	)
	b.wants(
		b.do(wire.RoleSecurity, "POST", "/v1/policy/check", `{"agent":"A","upstream":"u","item":"read","arguments":[1]}`),
		http.StatusUnprocessableEntity, "must be an object",
	)
}

func TestAuditSearchFiltersRecordsAndRefusesInvalidQueries(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"A", "B", "C"} {
		b.put("/v1/agents/"+name, `{}`)
	}
	b.do(wire.RoleOperator, "POST", "/v1/tokens", `{"agent":"B"}`)
	var list wire.AuditList
	b.read("/v1/audit?limit=2", &list)
	if len(list.Records) != 2 || list.Records[0].Subject != "agent/C" {
		t.Errorf("the newest records = %+v, want 2, beginning with agent/C", list.Records)
	}
	b.read("/v1/audit?agent=B", &list)
	if len(list.Records) != 1 || list.Records[0].Change != "issue" {
		t.Errorf("records about B = %+v, want one issue", list.Records)
	}
	for _, query := range []string{"limit=0", "limit=100000", "since=yesterday", "kind=all"} {
		if got := b.do(wire.RoleOwner, "GET", "/v1/audit?"+query, ""); got.StatusCode != http.StatusUnprocessableEntity {
			t.Errorf("query %s: got %d %s, want 422", query, got.StatusCode, got.body)
		}
	}
}

// A truncated search result is marked as incomplete, and includes the position at which the next page begins.
func TestAuditSearchIsPaginated(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"A", "B", "C", "D", "E"} {
		b.put("/v1/agents/"+name, `{}`)
	}
	var found []string
	query := "/v1/audit?limit=2"
	for pages := 0; query != ""; pages++ {
		var list wire.AuditList
		b.read(query, &list)
		for _, r := range slices.Backward(list.Records) {
			found = append(found, r.Subject)
		}
		if query = ""; list.Older != "" {
			query = "/v1/audit?limit=2&before=" + url.QueryEscape(list.Older)
		}
	}
	if fmt.Sprint(found) != "[agent/E agent/D agent/C agent/B agent/A]" {
		t.Errorf("records read page by page = %v, want agents E to A", found)
	}
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/audit?before=yesterday", ""), http.StatusUnprocessableEntity, "is not an audit log cursor")
}

func TestAuditSearchResolvesUserAndTokenNames(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}})
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "staff", Issuer: "https://staff.example"}})
	for _, u := range []raftfsm.User{
		{IdP: "corp", Subject: "ann", Email: "ann@corp.example"},
		{IdP: "corp", Subject: "bob", Email: "it@corp.example"},
		{IdP: "staff", Subject: "bob"},
	} {
		u.ID = raftfsm.UserID(u.IdP, u.Subject)
		b.apply(&raftfsm.PutUser{User: u})
	}
	b.apply(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{
		ID: "ac", IdP: "corp", UserName: "ann.l@corp.example", User: "corp#ann", Active: true,
	}})
	laptop, server := b.issue(`{"agent":"A","name":"laptop"}`), b.issue(`{"agent":"A","name":"server"}`)
	for _, r := range []audit.Record{
		{ID: "ann", User: "corp#ann", Token: laptop.ID}, {ID: "bob", User: "corp#bob", Token: server.ID}, {ID: "old", Token: "gt-purged"},
	} {
		r.Kind = auditrecord.KindUse
		if err := b.audit.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	reference, err := tokenref.From(server.Text)
	if err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]string{
		"user=corp%23ann":              "[ann]",
		"user=ann":                     "[ann]",
		"user=Ann@corp.example":        "[ann]",
		"user=ann.l@corp.example":      "[ann]",
		"user=staff%23bob":             "[]",
		"token=" + laptop.ID:           "[ann]",
		"token=laptop":                 "[ann]",
		"token=" + reference:           "[bob]",
		"token=gt-purged":              "[old]",
		"token=server&user=corp%23ann": "[]",
	} {
		var list wire.AuditList
		b.read("/v1/audit?kind=use&"+query, &list)
		var ids []string
		for _, r := range list.Records {
			ids = append(ids, r.ID)
		}
		if got := fmt.Sprint(ids); got != want {
			t.Errorf("%s finds %s, want %s", query, got, want)
		}
	}
	for query, c := range map[string]struct {
		status int
		says   string
	}{
		"user=eve@corp.example": {http.StatusNotFound, "there is no user"},
		"user=bob":              {http.StatusConflict, "names several users: give one of corp#bob (it@corp.example), staff#bob"},
		"token=phone":           {http.StatusNotFound, "there is no such token"},
		"token=" + laptop.Text:  {http.StatusUnprocessableEntity, "do not send the token itself"},
	} {
		got := b.do(wire.RoleOwner, "GET", "/v1/audit?"+query, "")
		b.wants(got, c.status, c.says)
		if strings.Contains(got.body+b.log.String(), laptop.Text) {
			t.Error("the response or the log contains the token's text")
		}
	}
}

func TestLiveAuditStreamClosesWhenItsAdminTokenIsRevoked(t *testing.T) {
	checkFollowStops(t, func(b *bench) {
		b.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeToken, Subject: "at-security"}})
	})
}

func TestLiveAuditStreamClosesOnAPendingRevocationOrAStaleNode(t *testing.T) {
	for name, event := range map[string]func(*bench){
		"stale": func(b *bench) { b.cluster.stale.Store(true) },
		"pending": func(b *bench) {
			b.store.ending.Store(&raftfsm.PendingSubjects{{Kind: raftfsm.RevokeToken, ID: "at-security"}: {}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			checkFollowStops(t, func(b *bench) {
				event(b)
				if err := b.audit.Append(t.Context(), audit.Record{Kind: auditrecord.KindUse, Agent: "Unheard"}); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// checkFollowStops opens a live stream of the audit log and calls the function event. The stream must then close without delivering any
// record of the agent named "Unheard".
func checkFollowStops(t *testing.T, event func(*bench)) {
	b := newBench(t)
	server := httptest.NewServer(b.handler)
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/v1/audit?follow=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+b.tokens[wire.RoleSecurity])
	resp, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "application/x-ndjson" {
		t.Fatalf("response = %d with Content-Type %s, want 200 with application/x-ndjson", resp.StatusCode, resp.Header.Get("Content-Type"))
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(resp.Body); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	// A newly opened audit stream may miss the first records, so keep appending records until the stream delivers one.
	told := func() string {
		for {
			if err := b.audit.Append(ctx, audit.Record{Kind: auditrecord.KindUse, Agent: "A"}); err != nil {
				t.Fatal(err)
			}
			select {
			case line := <-lines:
				return line
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
				t.Fatal("the stream delivered no record in time")
			}
		}
	}
	if line := told(); !strings.Contains(line, `"agent":"A"`) {
		t.Errorf("streamed record = %s, want one of agent A", line)
	}
	event(b)
	for line := range lines {
		if strings.Contains(line, "Unheard") {
			t.Fatalf("the stream delivered a record after access ended: %s", line)
		}
	}
	if ctx.Err() != nil {
		t.Error("the stream stayed open after access ended")
	}
}

// In a token exchange, the gateway sends a user's sign-in token to the upstream's tokenURL. An operator can issue gateway tokens for any
// user, so an operator who could also set that URL could collect every user's sign-in token.
func TestOnlyOwnersChangeWhereSignInTokensAreSent(t *testing.T) {
	b := newBench(t)
	const path = "/v1/upstreams/hr"
	spec := func(tokenURL, labels string) string {
		return `{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"hr","labels":{` + labels +
			`}},"spec":{"url":"https://hr.example/mcp","credential":{"grant":"token_exchange","tokenURL":"` +
			tokenURL + `","clientID":"gateway","clientSecret":"secret"}}}`
	}
	b.wants(b.do(wire.RoleOperator, http.MethodPut, path, spec("https://login.example/token", "")), http.StatusForbidden, "role owner")
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, spec("https://login.example/token", "")), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOperator, http.MethodPut, path, spec("https://login.example/token", `"team":"people"`)), http.StatusOK, "people")
	b.wants(b.do(wire.RoleOperator, http.MethodPut, path, spec("https://evil.example/token", "")), http.StatusForbidden, "role owner")
}

// Reading a list page by page must return the same items as reading it in one request.
func TestListsArePaginated(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/identityproviders/corp", `{"issuer":"https://corp.example","clientID":"c"}`)
	for i := range 7 {
		b.issue(`{"agent":"A"}`)
		b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: fmt.Sprint("corp#", i), IdP: "corp", Subject: fmt.Sprint(i)}})
		b.put(
			fmt.Sprintf("/v1/upstreams/u%d", i), `{"url":"https://u.example","credential":{"grant":"static","header":{"name":"X","value":"v"}}}`,
		)
	}
	type listed struct{ ID string }
	for _, path := range []string{"/v1/tokens", "/v1/users", "/v1/credentials"} {
		var whole, paged wire.List[listed]
		b.read(path, &whole)
		pages := 0
		for after := ""; ; pages++ {
			var page wire.List[listed]
			b.read(path+"?limit=3&after="+url.QueryEscape(after), &page)
			if after = page.Next; len(page.Items) > 3 {
				t.Errorf("%s: a page has %d items, want at most 3", path, len(page.Items))
			}
			paged.Items = append(paged.Items, page.Items...)
			if after == "" {
				break
			}
		}
		same := slices.EqualFunc(whole.Items, paged.Items, func(a, b *listed) bool { return *a == *b })
		if len(whole.Items) != 7 || whole.Next != "" || !same || pages != 2 {
			t.Errorf("%s: %d items at once and %d in pages, %d pages with a next link; want 7, 7 and 2",
				path, len(whole.Items), len(paged.Items), pages)
		}
	}
}
