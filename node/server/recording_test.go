package server

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bearerOfRole returns the header with a new admin token. The team, if that is the role, owns the upstream crm.
func (f *fixture) bearerOfRole(role, upstreamURL string) []string {
	body := `{"role":"` + role + `"}`
	if role == "team" {
		f.declare("Team", "teams/sales", fmt.Sprintf(`{"owns":["upstream/crm"],"urls":[%q]}`, upstreamURL))
		body = `{"role":"team","team":"sales"}`
	}
	var token issued
	got := f.assertAdmin(f.admin(http.MethodPost, "/v1/admin-tokens", body), http.StatusCreated, "")
	assertSucceeds(f.t, json.Unmarshal([]byte(got.body), &token))
	return []string{"Authorization", "Bearer " + token.Token}
}

func (f *fixture) declare(kind, path, spec string) {
	f.t.Helper()
	f.assertAdmin(f.admin(http.MethodPut, "/v1/"+path, document(kind, filepath.Base(path), spec)), http.StatusCreated, "")
}

func TestRecordedCallsHoldNoSecretAndReachOnlyAuditors(t *testing.T) {
	t.Parallel()
	secrets := canaries{
		"key": "static+canary/%41?value=one", "redacted argument": "sent-canary@corp.example", "redacted result": "got-canary@corp.example",
		"masked argument": "sent-canary-of-the-check", "masked result": "got-canary-of-the-check",
		"secret argument": "ghp_" + strings.Repeat("Se7nt1", 6), "secret result": "ghp_" + strings.Repeat("Go7tx2", 6),
	}
	content := canaries{"argument": "recorded-argument-0123", "result": "recorded-result-0123"}
	export := filepath.Join(t.TempDir(), "export.jsonl")
	f := launch(t)
	f.stop()
	f.cfg.AuditExport = "file://" + export
	f.restart()
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		text := fmt.Sprintln(content["result"], s.Header.Get("X-Api-Key"), secrets["redacted result"], secrets["masked result"],
			secrets["secret result"])
		result := `{"resultType":"complete","content":[{"type":"text","text":%q}],"isError":true}`
		switch s.Header.Get("Mcp-Name") {
		case "crashes":
			http.Error(w, text, http.StatusInternalServerError)
		case "conflicts":
			http.Error(w, text, http.StatusConflict)
		case "rejects":
			writeJSON(w, http.StatusBadRequest, fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"error":{"code":-32602,"message":%q}}`, s.ID, text))
		case "large":
			reply(w, s, fmt.Sprintf(result, strings.Repeat(text, 2000)))
		default:
			reply(w, s, fmt.Sprintf(result, text))
		}
	})
	scanner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"decision":"allow","hide":[%q,%q]}`, secrets["masked argument"], secrets["masked result"]))
	}))
	t.Cleanup(scanner.Close)
	f.declare("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`"}`)
	f.putStaticUpstream("crm", u.URL, "X-Api-Key", secrets["key"])
	for _, of := range []string{"arguments", "results"} {
		f.declare("Redaction", "redactions/"+of, fmt.Sprintf(`{"of":%q,"classes":["email","secret"]}`, of))
		f.declare("Check", "checks/"+of, fmt.Sprintf(`{"of":%q,"url":%q}`, of, scanner.URL))
	}
	arguments := fmt.Sprintf(`{"a":%q,"b":%q,"c":%q,"d":%q}`,
		content["argument"], secrets["redacted argument"], secrets["masked argument"], secrets["secret argument"])
	for _, mode := range []raftfsm.RecordMode{raftfsm.RecordCalls, raftfsm.RecordFailures} {
		f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", Recording: raftfsm.Recording{Mode: mode}}, OnlyRecording: true})
		for _, tool := range []string{"fails", "crashes", "conflicts", "rejects", "large"} {
			f.do(f.protocols()["HTTP/2.0"], f.modern("crm", "1", tool, arguments))
		}
	}

	secrets["gateway token"] = f.token
	search := func(place, text string, hasContent bool) {
		if what, how, found := secrets.find([]byte(text)); found {
			t.Errorf("%s has the %s (%s), want no secret", place, what, how)
		}
		for what, value := range content {
			if got := strings.Contains(text, value); got != hasContent {
				t.Errorf("%s has the recorded %s: %t, want %t", place, what, got, hasContent)
			}
		}
	}
	f.waitFor("the export of all outcomes", func() bool {
		text, _ := os.ReadFile(export)
		return bytes.Count(text, []byte(`"kind":"outcome"`)) == 10
	})
	search("the export", readFile(t, export), true)
	for role, mayRead := range map[string]bool{
		"owner": true, "security": true, "auditor": true, "operator": false, "viewer": false, "backup": false, "team": false,
	} {
		bearer := f.bearerOfRole(role, u.URL)
		var csv strings.Builder
		api := f.apiClient(strings.TrimPrefix(bearer[1], "Bearer "))
		_, err := spreadsheet.Audit(t.Context(), &csv, spreadsheet.OnlyRecords, api, client.AuditQuery{Upstream: "crm"})
		search("the CSV of the role "+role, csv.String(), mayRead)
		got := f.admin(http.MethodGet, "/v1/audit?upstream=crm&merge=true", "", bearer...)
		search("the search of the role "+role, got.body, mayRead)
		if role == "team" {
			assertSucceeds(t, err)
			f.assertAdmin(got, http.StatusOK, "tool_error")
		}
	}
	var archive bytes.Buffer
	assertSucceeds(t, f.apiClient(f.owner).SaveBundle(t.Context(), &archive))
	unzipped, err := gzip.NewReader(&archive)
	assertSucceeds(t, err)
	bundle, err := io.ReadAll(unzipped)
	assertSucceeds(t, err)
	search("the support bundle", string(bundle), false)
	search("the node's log", f.logs.String(), false)
}

func TestOnlyTheRoleSecurityChangesARecording(t *testing.T) {
	t.Parallel()
	f := launch(t)
	address := newScriptedUpstream(t, onlyModernEra, serveSuccess).URL
	put := func(fields string, header ...string) adminResponse {
		return f.admin(http.MethodPut, "/v1/upstreams/crm", document("Upstream", "crm", `{"url":"`+address+`"`+fields+`}`), header...)
	}
	const calls, expired = `,"record":"calls"`, `,"record":"calls","recordUntil":"2020-01-01T00:00:00Z"`
	security := f.bearerOfRole("security", address)
	for _, role := range []string{"operator", "team"} {
		other := f.bearerOfRole(role, address)
		version := put("").Header.Get("ETag")
		before, _ := f.cluster.Read().Upstream("crm")
		f.assertAdmin(put(calls, other...), http.StatusForbidden, "security")
		f.assertAdmin(put(calls, security...), http.StatusOK, "until retention ends")
		if after, _ := f.cluster.Read().Upstream("crm"); after.ModifyIndex != before.ModifyIndex {
			t.Errorf("ModifyIndex is %d, want %d, to which tokens, approvals and lists are bound", after.ModifyIndex, before.ModifyIndex)
		}
		f.assertAdmin(put("", "If-Match", version), http.StatusPreconditionFailed, "changed meanwhile")
		f.assertAdmin(put("", other...), http.StatusOK, `"unchanged"`)
		f.assertAdmin(put(`,"timeout":"8s"`, other...), http.StatusOK, "keeps recording calls")
		f.assertAdmin(put("", append(other, wire.HeaderByHand, "true")...), http.StatusForbidden, "security")
		f.assertAdmin(put(expired, other...), http.StatusForbidden, "security")
		f.assertAdmin(f.admin(http.MethodDelete, "/v1/upstreams/crm", "", other...), http.StatusForbidden, "security")
		f.assertAdmin(put(calls+`,"timeout":"9s"`, other...), http.StatusOK, "9s")
		f.assertAdmin(put(expired, security...), http.StatusOK, "records nothing")
		f.assertAdmin(put("", other...), http.StatusOK, `"unchanged"`)
	}
	for fields, want := range map[string]bool{calls: true, calls + `,"recordUntil":"2999-01-01T00:00:00Z"`: false} {
		put("")
		put(fields, wire.HeaderByHand, "true")
		if got := put("").body; strings.Contains(got, "overwrites the edit") != want || !strings.Contains(got, "stops recording") {
			t.Errorf("an owner's file after %s got %s, want the warning that fails a strict change: %t", fields, got, want)
		}
	}
	f.assertAdmin(put(calls+`,"recordUntil":"2999-01-01 02:00:00+02:00"`), http.StatusOK, "2999-01-01T00:00:00Z")
	for fields, says := range map[string]string{
		`,"record":"all"`: "failures", calls + `,"recordUntil":"1h"`: "is not a time", `,"recordUntil":"2030-01-01T00:00:00Z"`: "no effect",
	} {
		f.assertAdmin(put(fields), http.StatusUnprocessableEntity, says)
	}
}

func TestPageOfAFailureOffersToRecordTheNext(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"<no such order>"}],"isError":true}`)
	})
	p.apply("Upstream", "upstreams/shop", `{"url":"`+u.URL+`","listing":{"summary":"Orders"}}`)
	fail := func(tool string) page {
		f.do(f.protocols()["HTTP/2.0"], f.modern("shop", "1", tool, `{"order":"<A-17>"}`))
		return o.open(o.base + "audit/record?id=" + f.outcome(f.records(audit.Filter{Item: tool})[0].ID).ID)
	}
	preview := o.submitForm(fail("first"), "Record failures for an hour")
	o.assertPage(preview, http.StatusOK, "until retention ends")
	server := o.applyProposal(preview)
	recorded := fail("second")
	o.assertPage(recorded, http.StatusOK, "<h2>Arguments</h2>")
	o.assertPage(recorded, http.StatusOK, "the server said: &lt;no such order&gt;")
	o.assertPage(newBrowser(t, p.idp, f).open("/servers"), http.StatusOK, "Failed calls are recorded")
	o.applyProposal(o.submitForm(server, "Stop recording"))
	o.assertPage(fail("third"), http.StatusOK, "Record failures for an hour")
}

func TestSearchOfMuchContentComesInPages(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const records = 300
	content := auditrecord.Content(bytes.Repeat([]byte("x"), auditrecord.MaxContent))
	for i := range records {
		f.audit.Note(audit.Record{ID: fmt.Sprint(i), Kind: auditrecord.KindOutcome, Upstream: "crm", Arguments: content, Result: content})
	}
	first, err := f.apiClient(f.owner).SearchAudit(t.Context(), client.AuditQuery{Upstream: "crm", Limit: records})
	assertSucceeds(t, err)
	second, err := f.apiClient(f.owner).SearchAudit(t.Context(), client.AuditQuery{Upstream: "crm", Limit: records, Before: first.Older})
	if err != nil || len(first.Records)+len(second.Records) != records {
		t.Errorf("the pages have %d and %d records (err %v), want %d together", len(first.Records), len(second.Records), err, records)
	}
}
