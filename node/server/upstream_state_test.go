package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNoPageShowsAServerAsWorkingUnderAFailedTest(t *testing.T) {
	t.Parallel()
	const works = `"result":{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{}},"tools":[]}`
	f, p, o := newWiki(t)
	var status atomic.Int32
	var reply atomic.Value
	address := breakable(t, &status, func(w http.ResponseWriter, r *http.Request) {
		var request struct{ ID json.RawMessage }
		_ = json.NewDecoder(r.Body).Decode(&request)
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,%s}`, request.ID, reply.Load()))
	})
	shown := regexp.MustCompile(`(?:id="state" data-live>|>desk</a>.*\s*<td>)<span class="state \w+">(\w+)`)
	assertState := func(want string) {
		t.Helper()
		for _, path := range []string{"", "upstreams", "upstreams/show?name=desk"} {
			text := o.open(o.base + path).text
			if got := shown.FindStringSubmatch(text); got == nil || got[1] != want {
				t.Errorf("after status %d and %s, the page %q shows %q, want %s", status.Load(), reply.Load(), path, got, want)
			}
			if path != "" && strings.Contains(text, "its own words") {
				t.Errorf("after %s, the page %q quotes the server, which only auditors may read", reply.Load(), path)
			}
		}
	}
	test := func(code int32, members string) {
		status.Store(code)
		reply.Store(members)
		o.post("upstreams/test", "name=desk")
	}
	for i, failure := range []struct {
		status int32
		reply  string
	}{
		{status: 502},
		{status: 401},
		{reply: "not JSON"},
		{reply: `"result":{"tools":7}`},
		{reply: `"error":{"code":-32000,"message":"its own words"}`},
	} {
		p.apply("Upstream", "upstreams/desk", fmt.Sprintf(`{"url":"%s/%d"}`, address, i))
		test(0, works)
		assertState("ok")
		test(failure.status, failure.reply)
		assertState("warning")
		overview := o.open(o.base).text
		assertThat(t, "the overview to name the server", strings.Contains(overview, "no call has succeeded since this failure"), overview)
	}
	test(0, works)
	assertState("ok")
	f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "desk"}})
	assertState("stopped")
}

func TestCredentialListExplainsASharedAccountWhoseRefreshIsHeldBack(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.share(s.signIn("alice"), "robot")
	list, err := s.api.Credentials(t.Context(), client.CredentialQuery{Upstream: "crm"})
	assertSucceeds(t, err)
	assertThat(t, "a new account to have no problem", list[0].Problem == "", list[0].Problem)

	s.at.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	s.node.apply(&raftfsm.RequestRefresh{Time: 1, Credential: list[0].ID, Generation: list[0].Generation})
	list, err = s.api.Credentials(t.Context(), client.CredentialQuery{Upstream: "crm"})
	assertSucceeds(t, err)
	assertThat(t, "the list to say that the refresh waits", strings.Contains(list[0].Cause(), "waits"), list[0].Cause())
}
