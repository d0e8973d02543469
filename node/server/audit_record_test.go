package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUseIsRecordedBeforeTheUpstreamSeesIt(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for _, eras := range []string{onlyModernEra, onlyLegacyEra} {
		name := map[string]string{onlyModernEra: "u", onlyLegacyEra: "old"}[eras]
		u := newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method == "tools/call" {
				found := f.records(audit.Filter{Agent: "A", Upstream: name, Item: "t", Kind: string(auditrecord.KindUse)})
				if len(found) != 1 || found[0].Decision != auditrecord.Allowed || found[0].Credential != name+":gateway" || found[0].Generation == 0 ||
					found[0].ArgumentsSHA256 == (auditrecord.Digest{}) || found[0].Token == "" || fmt.Sprint(found[0].Policies) != "[all]" {
					t.Errorf("audit records during the call = %+v, want one allowed use with its credential, token and policy", found)
				}
			}
			serveSuccess(w, s)
		})
		f.putStaticUpstream(name, u.URL, "X-Api-Key", "k")
		resp, body := f.do(f.protocols()["HTTP/3.0"], f.modern(name, "1", "t", `{"a":1}`))
		if resp.StatusCode != http.StatusOK || !strings.Contains(body, "done") {
			t.Fatalf("response = %d %s, want 200 with \"done\"", resp.StatusCode, body)
		}
		use := f.records(audit.Filter{Upstream: name, Item: "t", Kind: string(auditrecord.KindUse)})
		if len(use) != 1 {
			t.Fatalf("use records = %+v, want 1", use)
		}
		if o := f.outcome(use[0].ID); o.Status != "ok" || o.Bytes != int64(len(body)) || o.Item != "t" || o.Micros <= 0 {
			t.Errorf("outcome record = %+v, want ok for tool t with a duration and %d bytes", o, len(body))
		}
	}
}

func TestAuditLogRecordsTheOutcomeOfEachCall(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Header.Get("Mcp-Name") {
		case "tool-error":
			reply(w, s, `{"resultType":"complete","content":[],"isError":true}`)
		case "error":
			writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":-32602,"message":"no"}}`)
		case "input":
			reply(w, s, `{"resultType":"input_required","requestState":"s"}`)
		case "down":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "stream":
			send := startEventStream(w)
			send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":{"isError":true,"content":[]}}`)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	for tool, want := range map[string]string{
		"tool-error": "tool_error ", "error": "error -32602", "input": "input_required ", "down": "upstream_error 1003", "stream": "tool_error ",
	} {
		_, body := f.do(rt, f.modern("u", "1", tool, "{}"))
		use := f.records(audit.Filter{Item: tool, Kind: string(auditrecord.KindUse)})
		if len(use) != 1 {
			t.Fatalf("%s: use records = %+v, want 1", tool, use)
		}
		if o := f.outcome(use[0].ID); o.Status+" "+o.Code != want || o.Bytes != int64(len(body)) {
			t.Errorf("%s: outcome %+v, want %q and %d bytes", tool, o, want, len(body))
		}
	}
}

func TestAuditLogRecordsDeniedCalls(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{
		Name: "no", Cedar: `forbid (principal, action, resource) when { resource != Tool::"u/t" };`,
	}})
	rt := f.protocols()["HTTP/2.0"]
	// An agent chooses the tool's name, so a very long name must not keep the denial out of the audit log.
	for _, tool := range []string{"denied", strings.Repeat("long", 40<<10), strings.Repeat(`\u0001`, 20<<10)} {
		before := len(f.records(audit.Filter{Decision: auditrecord.Denied}))
		resp, body := f.do(rt, f.legacy("u", "", "1", "tools/call", `{"name":"`+tool+`","arguments":{}}`))
		if a := decode(t, body); resp.StatusCode != http.StatusOK || a.Error.Code != 1001 || len(body) > 8<<10 {
			t.Fatalf("status %d, code %d, %d bytes, want 200, code 1001 and at most 8 KiB", resp.StatusCode, a.Error.Code, len(body))
		}
		found := f.records(audit.Filter{Decision: auditrecord.Denied, Agent: "A", Upstream: "u"})
		if len(found) != before+1 || found[before].Reason == "" || fmt.Sprint(found[before].Policies) != "[no]" || found[before].Item == "" {
			t.Errorf("tool name of %d bytes: %d denial records, previously %d, want one more with a reason, policy and item",
				len(tool), len(found), before)
		}
	}
	assertThat(t, "no denied call to reach the upstream", len(u.got("")) == 0, u.got(""))
}

// The audit log shows who still uses an invalid token, but such a caller cannot fill the log.
func TestAuditLogRecordsRefusedTokens(t *testing.T) {
	t.Parallel()
	f := launch(t)
	rt := f.protocols()["HTTP/2.0"]
	refused := func(token string, times int) {
		t.Helper()
		for range times {
			if resp, body := f.do(rt, f.modern("u", "1", "t", `{}`, "Authorization", "Bearer "+token)); resp.StatusCode != http.StatusUnauthorized {
				t.Fatalf("status %d, want 401: %s", resp.StatusCode, body)
			}
		}
	}
	id, revoked := f.issue("A")
	f.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeToken, Subject: id}})
	refused(revoked, 1)
	unknown, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	refused(unknown.ExposeString(), 400)
	known, strangers := 0, 0
	for _, r := range f.records(audit.Filter{Kind: string(auditrecord.KindUse), Decision: auditrecord.Denied}) {
		switch {
		case r.Address != "127.0.0.1" || r.Reason == "" || r.Upstream != "u":
			t.Errorf("denial record = %+v, want the client's address, a reason and upstream u", r)
		case r.Token == id && r.Agent == "A":
			known++
		case r.Token == "" && r.Agent == "":
			strangers++
		}
	}
	if known != 1 || strangers < 200 || strangers > 300 {
		t.Errorf("%d records of a revoked token, want 1; %d of 400 calls with an unknown one", known, strangers)
	}
}
