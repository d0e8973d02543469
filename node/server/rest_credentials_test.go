package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
)

// echoRequest answers with the request's address and headers, in the body and in a header of the result.
func echoRequest(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Location", r.RequestURI)
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"uri": r.RequestURI, "header": r.Header})
}

func TestSharedKeyReachesARESTAPIButNeitherItsCallerNorItsArguments(t *testing.T) {
	t.Parallel()
	const key = "key-7f3a9c1e5b2d4068"
	f, api := launchWithNotes(t, "")
	api.handle(echoRequest)
	static := func(members string) string { return `,"credential":{"grant":"static",` + members + `}` }
	for name, c := range map[string]struct{ path, more, wantURI, wantHeader, supplied string }{
		"header": {"/v1", static(`"header":{"name":"Notes-Key","value":"` + key + `"}`), "/v1/notes?q=%7BKEY%7D", key, "notes-key"},
		"query":  {"/v1", static(`"query":[{"name":"api_key","value":"` + key + `"}]`), "/v1/notes?q=%7BKEY%7D&api_key=" + key, "", "api_key"},
		"url":    {"/v1?api_key=" + key, "", "/v1/notes?q=%7BKEY%7D&api_key=" + key, "", "api_key"},
		"path": {
			"/é/{KEY}", static(`"path":[{"name":"KEY","value":"` + key + `"}]`), "/%C3%A9/" + key + "/notes?q=%7BKEY%7D", "", "Authorization",
		},
	} {
		f.assertAdmin(f.put("upstreams/"+name, restSpec(api.URL+c.path, notesDescription, c.more)), http.StatusCreated, "")
		reply := f.callOperation(name, "listNotes", `{"q":"{KEY}"}`)
		got := api.takeOne(t)
		assertThat(t, name+": the key in its place", got.RequestURI == c.wantURI && got.Header.Get("Notes-Key") == c.wantHeader, got.RequestURI)
		assertThat(t, name+": a masked echo", strings.Contains(reply.body(), "****") && !strings.Contains(reply.text, key), reply.text)

		reply = f.callOperation(name, "listNotes", `{"`+c.supplied+`":"mine"}`)
		assertThat(t, name+": no argument "+c.supplied, reply.Result.IsError && len(api.take()) == 0, reply.text)
	}
	f.callOperation("path", "getNote", `{"id":"a;{KEY}"}`)
	got := api.takeOne(t).RequestURI
	assertThat(t, "an argument that stays text beside a key in the path", got == "/%C3%A9/"+key+"/notes/a%3B%7BKEY%7D", got)
}

func TestRESTAPIGetsPassedHeadersAndTheCallersAssertion(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, `,"passHeaders":["X-Tenant"],"plainHeaders":{"Notes-Key":"v2"},"credential":{"assertion":{}}`)
	api.handle(echoRequest)
	reply := f.callOperation("notes", "listNotes", `{}`, "X-Tenant", "acme", assertion.Header, "forged")
	got := api.takeOne(t)
	raw, subject, _ := assertedAt(got)
	assertThat(t, "both headers", got.Header.Get("X-Tenant") == "acme" && got.Header.Get("Notes-Key") == "v2", got.Header)
	assertThat(t, "the caller's assertion, masked in the echo", subject == "A" && !strings.Contains(reply.text, raw), subject, reply.text)
	for _, name := range []string{"X-Tenant", "notes-key"} {
		reply = f.callOperation("notes", "listNotes", `{"`+name+`":"other"}`)
		assertThat(t, "no argument "+name, reply.Result.IsError && len(api.take()) == 0, reply.text)
	}
}

func TestOnlyA401RenewsTheTokenForARESTAPI(t *testing.T) {
	t.Parallel()
	var issued atomic.Int32
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"access_token":"t%d","token_type":"Bearer","expires_in":3600}`, issued.Add(1)))
	}))
	cleanUp(t, endpoint.Close)
	f, api := launchWithNotes(t,
		`,"credential":{"grant":"client_credentials","clientID":"c","clientSecret":"s","tokenURL":"`+endpoint.URL+`"}`)
	for _, status := range []int{403, 429, 302, 500} {
		api.answerWith(status, "{}", "WWW-Authenticate", `Bearer resource_metadata="`+api.URL+`"`)
		reply := f.callOperation("notes", "addNote", `{"text":"a"}`)
		assertThat(t, "the status as a result", reply.head() == fmt.Sprintf(`{"status":%d}`, status), reply.text)
		assertThat(t, "the first token", api.takeOne(t).Header.Get("Authorization") == "Bearer t1")
	}
	api.handle(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer t1" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	reply, got := f.callOperation("notes", "addNote", `{"text":"a"}`), api.take()
	assertThat(t, "a second request with the same body", len(got) == 2 && got[1].Body == got[0].Body && !reply.Result.IsError, reply.text)
}

func TestRESTAPIAsksAPersonForScopesAndKeepsTheirAccountUnderANewDescription(t *testing.T) {
	leader, edge := launchWithEdge(t)
	leader.awaitRESTAPIs()
	p, api := newPeople(t, onlyModernEra, leader, edge), newNotesAPI(t)
	p.at.configure(func(i *issuer) { i.Resource = api.URL })
	api.handle(func(w http.ResponseWriter, r *http.Request) {
		switch family := p.at.Holder(r.Header); {
		case family == nil:
			w.WriteHeader(http.StatusUnauthorized)
		case r.Method == http.MethodPost && !slices.Contains(strings.Fields(family.Scope), "write"):
			w.Header().Set("WWW-Authenticate", `Bearer error="insufficient_scope", scope="write"`)
			w.WriteHeader(http.StatusForbidden)
		default:
			writeJSON(w, http.StatusOK, "served")
		}
	})
	more := `,"userData":true,"credential":{"grant":"authorization_code","scopes":["read"],"issuer":"` + p.at.URL + `"}`
	p.apply("Upstream", "upstreams/crm", restSpec(api.URL, notesDescription, more))
	alice, b := p.token("corp#alice").Token, newBrowser(t, p.idp, leader)
	for _, tool := range []string{"listNotes", "addNote"} {
		refusal := p.call(edge, alice, tool)
		assertThat(t, tool+": a link, and no warning", !strings.Contains(refusal, "may have run"), refusal)
		b.connect(p.link(refusal))
		p.waitForReplication()
		body := p.call(edge, alice, tool)
		assertThat(t, tool+": a result", strings.Contains(body, "served"), body)
	}
	p.apply("Upstream", "upstreams/crm", restSpec(api.URL, strings.Replace(notesDescription, "listNotes", "findNotes", 1), more))
	body := p.call(edge, alice, "findNotes")
	assertThat(t, "the account to work with the new description", strings.Contains(body, "served"), body)
	p.assertNoTokenLeaked()
}

// launchWithSignedNotes is launchWithNotes for an API at AWS. sessions counts the sessions that the gateway has obtained.
func launchWithSignedNotes(t *testing.T) (_ *fixture, _ *notesAPI, sessions *atomic.Int32) {
	sessions = new(atomic.Int32)
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		sessions.Add(1)
		fmt.Fprintf(w, `<Response><Result><Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>secret-of-ASIA1</SecretAccessKey>
			<SessionToken>IQoJb3JpZ2luX2Vj</SessionToken><Expiration>%s</Expiration></Credentials></Result></Response>`,
			time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	}))
	cleanUp(t, sts.Close)
	f, api := launchWithNotes(t, `,"credential":{"grant":"aws_sigv4","tokenURL":"`+sts.URL+`/","clientID":"AKIASTOREDKEYEXAMPLE",`+
		`"clientSecret":"secret","aws":{"region":"eu-west-1","service":"execute-api"}}`)
	return f, api, sessions
}

func TestOperationIsSignedForAWSAndNotRepeatedAfterA403(t *testing.T) {
	t.Parallel()
	f, api, _ := launchWithSignedNotes(t)
	for tool, arguments := range map[string]string{"getNote": `{"id":"a b:c"}`, "listNotes": `{"q":"a&b"}`, "addNote": `{"text":"a"}`} {
		f.callOperation("notes", tool, arguments)
		got := api.takeOne(t)
		id, _ := signedBy(got.Request, got.Body, "execute-api")
		assertThat(t, tool+": a valid signature", id == "ASIA1", got.RequestURI, got.Header)
	}
	api.answerWith(http.StatusForbidden, "not for you", "X-Amzn-ErrorType", "AccessDeniedException")
	reply := f.callOperation("notes", "addNote", `{"text":"a"}`)
	assertThat(t, "the API's own words", reply.Result.IsError && reply.body() == "not for you", reply.text)
	api.takeOne(t)
}

func TestExpiredAWSSessionIsReplacedWithoutRepeatingTheOperation_Long(t *testing.T) {
	t.Parallel()
	f, api, sessions := launchWithSignedNotes(t)
	api.answerWith(http.StatusForbidden, "expired", "X-Amzn-ErrorType", "ExpiredTokenException")
	f.waitFor("a second session", func() bool {
		reply := f.callOperation("notes", "addNote", `{"text":"a"}`)
		assertThat(t, "the API's own words", reply.body() == "expired", reply.text)
		api.takeOne(t)
		return sessions.Load() > 1
	})
}
