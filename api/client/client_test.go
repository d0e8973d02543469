package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// serve starts a server with a fixed response. It returns a client, and pointers to the last request and its body.
func serve(t *testing.T, status int, contentType, body string) (*Client, *http.Request, *string) {
	t.Helper()
	last, sent := &http.Request{}, new(string)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		*last, *sent = *r, string(text)
		w.Header().Set("Content-Type", contentType)
		w.Header().Set("ETag", `"7"`)
		w.Header().Set("Location", "http://127.0.0.1:1/")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return New(server.URL+"/", crypto.SecretString("spa_x"), server.Client().Transport), last, sent
}

const agentText = `{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"A","later":1},"spec":{"roles":["r"]}}`

func TestAdminClientCanGetListAndDeleteResources(t *testing.T) {
	c, last, _ := serve(t, 200, "application/json", agentText)
	r, etag, err := c.Get(t.Context(), manifest.KindAgent, "A/../b")
	if err != nil {
		t.Fatal(err)
	}
	if a, ok := r.(*manifest.Agent); !ok || a.Spec.Roles[0] != "r" || etag != `"7"` {
		t.Errorf("Get = %+v with ETag %s, want the agent with role r and ETag \"7\"", r, etag)
	}
	if last.RequestURI != "/v1/agents/A%2F..%2Fb" || last.Header.Get("Authorization") != "Bearer spa_x" {
		t.Errorf("request = %s with Authorization %q, want the escaped name and the admin token",
			last.RequestURI, last.Header.Get("Authorization"))
	}

	c, _, _ = serve(t, 200, "application/json", `{"items":[`+agentText+`]}`)
	if list, err := c.List(t.Context(), manifest.KindAgent); err != nil || len(list) != 1 {
		t.Errorf("List = %v, %v, want one agent", list, err)
	}
	c, _, _ = serve(t, 200, "application/json", `{"items":[{"kind":"Policy","name":"p","outcome":"unchanged"}]}`)
	if _, err := c.Delete(t.Context(), wire.ResourceName{Kind: manifest.KindPolicy, Name: "p"}, false); !IsNotFound(err) {
		t.Errorf("deleting a policy that does not exist gave the error %v, want 404", err)
	}
}

func TestClientSendsSecretValuesWhenItWritesAResource(t *testing.T) {
	text := `{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"u"},"spec":{"url":"https://u",` +
		`"credential":{"grant":"static","header":{"name":"X","value":%s}}}}`
	c, last, sent := serve(
		t, 200, "application/json", `{"outcome":"changed","secretChanged":true,"resource":`+strings.Replace(text, "%s", `{"set":true}`, 1)+`}`,
	)
	r, err := manifest.Decode([]byte(strings.Replace(text, "%s", `"canary"`, 1)))
	if err != nil {
		t.Fatal(err)
	}
	applied, err := c.Put(t.Context(), r, PutOptions{DryRun: true, IfMatch: `"6"`})
	if err != nil || applied.Outcome != wire.Changed || !applied.SecretChanged {
		t.Errorf("Put = %+v, %v, want changed, with the secret changed", applied, err)
	}
	if !strings.Contains(*sent, `"canary"`) || last.URL.RawQuery != "dryRun=true" || last.Header.Get("If-Match") != `"6"` {
		t.Errorf("sent %s to %s with If-Match %s, want the secret, dryRun=true and \"6\"", *sent, last.URL, last.Header.Get("If-Match"))
	}
}

func TestErrorResponsesBecomeReadableErrors(t *testing.T) {
	problem := `{"status":422,"detail":"the document is not valid","errors":[{"message":"is missing","location":"body.spec.url"},` +
		`{"message":"odd","location":"body"}]}`
	for name, test := range map[string]struct {
		status            int
		contentType, body string
		want              string
	}{
		"problem":   {422, "application/problem+json", problem, "the document is not valid\n  spec.url: is missing\n  odd"},
		"no detail": {404, "application/problem+json", `{}`, "not found"},
		"a page":    {404, "text/html", "<html>", "the response (404 Not Found) is not from the admin API: check the address, and use https"},
		"redirect":  {307, "text/html", "", "the response (307"},
		"not JSON":  {200, "application/json", "<html>", "read the node's response"},
		"corrupt":   {500, "application/problem+json", "{", "read the node's response"},
	} {
		t.Run(name, func(t *testing.T) {
			c, _, _ := serve(t, test.status, test.contentType, test.body)
			_, err := c.Status(t.Context())
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			if IsNotFound(err) != (test.status == 404) {
				t.Errorf("IsNotFound(%v) must be true for status 404 only", err)
			}
		})
	}
}

func TestUnreachableNodeErrorNamesTheAddress(t *testing.T) {
	// Nothing listens on port 1. The port of a closed test server would be unreliable, because another test could reuse it.
	const nowhere = "http://127.0.0.1:1"
	_, err := New(nowhere, crypto.Secret{}, http.DefaultTransport).Status(t.Context())
	if err == nil || !strings.Contains(err.Error(), "cannot reach the node at "+nowhere+" (connection refused)") {
		t.Errorf("err = %v, want it to name the node's address", err)
	}
}

func TestFollowAuditDeliversRecordsAndReportsWhyTheStreamClosed(t *testing.T) {
	c, last, _ := serve(t, 200, "application/x-ndjson", `{"id":"1"}`+"\n"+`{"id":"2"}`+"\n")
	var ids []string
	started := 0
	err := c.FollowAudit(t.Context(), AuditQuery{
		Agent: "A", Since: time.Unix(0, 0).UTC(), Limit: 5,
	}, func() { started++ }, func(r wire.AuditRecord) bool {
		ids = append(ids, r.ID)
		return true
	})
	if err == nil || strings.Join(ids, " ") != "1 2" || started != 1 {
		t.Errorf("got %v, %d starts, %v; want an error, since the node ended the stream", ids, started, err)
	}
	if got := last.URL.RawQuery; got != "agent=A&follow=true&limit=5&since=1970-01-01T00%3A00%3A00Z" {
		t.Errorf("query = %s, want agent, follow, limit and since", got)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	enough := errors.New("enough")
	err = c.FollowAudit(ctx, AuditQuery{}, func() {}, func(wire.AuditRecord) bool { cancel(enough); return true })
	if !errors.Is(err, enough) {
		t.Errorf("FollowAudit = %v, want the callback's error", err)
	}
	if err := c.FollowAudit(t.Context(), AuditQuery{}, func() {}, func(wire.AuditRecord) bool { return false }); err != nil {
		t.Errorf("FollowAudit failed: %v", err)
	}
}

func TestUserAndCredentialRequestsEscapeIDs(t *testing.T) {
	c, last, _ := serve(
		t, 200, "application/json", `{"id":"corp#a/b","items":[],"outcome":"renewed","credential":{"id":"u:user/corp#a/b","generation":2}}`,
	)
	if user, err := c.User(t.Context(), "corp#a/b"); err != nil || user.ID != "corp#a/b" || last.RequestURI != "/v1/users/corp%23a%2Fb" {
		t.Errorf("requested %s and got %+v (error %v), want user corp#a/b by its escaped id", last.RequestURI, user, err)
	}
	if _, err := c.Users(t.Context()); err != nil || last.RequestURI != "/v1/users?limit=5000" {
		t.Errorf("requested %s (error %v), want the first page of users", last.RequestURI, err)
	}
	if _, err := c.Tokens(t.Context(), TokenQuery{User: "corp#a/b"}); err != nil ||
		last.RequestURI != "/v1/tokens?limit=5000&user=corp%23a%2Fb" {
		t.Errorf("requested %s (error %v), want the first page of the user's tokens", last.RequestURI, err)
	}
	if _, err := c.Credentials(t.Context(), CredentialQuery{Upstream: "u"}); err != nil ||
		last.RequestURI != "/v1/credentials?limit=5000&upstream=u" {
		t.Errorf("requested %s (error %v), want the first page of the upstream's credentials", last.RequestURI, err)
	}
	answer, err := c.RefreshCredential(t.Context(), "u:user/corp#a/b")
	if err != nil || answer.Credential.Generation != 2 || last.Method != http.MethodPost ||
		last.RequestURI != "/v1/credentials/u:user%2Fcorp%23a%2Fb/refresh" {
		t.Errorf("requested %s and got %+v (error %v), want a refresh by the escaped id", last.RequestURI, answer, err)
	}
	c, _, _ = serve(t, 200, "application/json", `{"outcome":"renewed"}`)
	if _, err := c.RefreshCredential(t.Context(), "u"); err == nil {
		t.Error("RefreshCredential accepted a response without a credential")
	}
}

func TestNilTransportIsTheDefault(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"items":[{"kind":"Upstream","metadata":{"name":"crm"}}]}`)
	}))
	defer node.Close()
	servers, err := New(node.URL, crypto.Secret{}, nil).List(t.Context(), manifest.KindUpstream)
	if err != nil || len(servers) != 1 {
		t.Errorf("List = %v, %v, want one server", servers, err)
	}
}

func TestBackupIsWholeEvenIfItsVerifierReadsNothing(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "archive") }))
	defer node.Close()
	var saved strings.Builder
	trust := func(io.Reader) (wire.BackupMeta, error) { return wire.BackupMeta{}, nil }
	if _, err := New(node.URL, crypto.Secret{}, nil).SaveBackup(t.Context(), &saved, trust); err != nil || saved.String() != "archive" {
		t.Errorf("saved %q, %v, want the whole archive", saved.String(), err)
	}
}
