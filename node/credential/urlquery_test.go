package credential

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestURLQueriesThatEarlierReleasesStoredInClearAreEncrypted(t *testing.T) {
	f := newFixture(t)
	stored := func() *raftfsm.Upstream {
		u, _ := f.store.Read().Upstream("files")
		return u
	}
	files := raftfsm.Upstream{Name: "files", URL: "https://files.example/mcp?key=k", Grant: raftfsm.GrantNone}
	if _, err := f.store.Apply(t.Context(), &raftfsm.PutUpstream{Upstream: files}); err != nil {
		t.Fatal(err)
	}
	if err := f.sealQueries(t.Context()); err != nil || stored().URL != "https://files.example/mcp" || stored().Query != "key=[hidden]" {
		t.Fatalf("upstream = %+v (err %v), want its query hidden", stored(), err)
	}
	c, err := f.Credential(t.Context(), stored(), "")
	if err != nil || c.Authorization().Query != "key=k" || c.ID != "files:url" || c.Generation != 1 {
		t.Errorf("authorization = %+v, %v, want the query key=k from files:url in generation 1", c.Authorization(), err)
	}
	revocation := raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "files:url"}
	if _, err := f.store.Apply(t.Context(), &raftfsm.Revoke{Revocation: revocation}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Credential(t.Context(), stored(), ""); !errors.Is(err, ErrNoCredential) {
		t.Errorf("Credential after a revocation = %v, want ErrNoCredential", err)
	}
}

// The query of an upstream's URL may contain an API key. It must also accompany the requests for OAuth metadata that go to the upstream,
// but must never reach the authorization server.
func TestURLQueryIsSentOnlyToTheUpstream(t *testing.T) {
	f := newFixture(t)
	resource := ""
	issuer := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/token" {
			resource = r.FormValue("resource")
			grant(w, "t", "")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"issuer":"http://%s","token_endpoint":"http://%s/token"}`, r.Host, r.Host)
	})
	var without []string
	u := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "key=canary" {
			without = append(without, r.URL.Path)
		}
		if !strings.HasPrefix(r.URL.Path, "/.well-known/") {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"resource":"http://%s/mcp?%s","authorization_servers":[%q]}`, r.Host, r.URL.RawQuery, issuer.URL)
	})
	f.put(raftfsm.Upstream{URL: u.URL + "/mcp?key=canary", ClientID: "c"}, "secret")
	if err := f.sealQueries(t.Context()); err != nil {
		t.Fatal(err)
	}
	sealed, _ := f.store.Read().Upstream("crm")
	c, err := f.Credential(t.Context(), sealed, "")
	if err != nil || sent(c) != "Bearer t" || c.Authorization().Query != "key=canary" {
		t.Errorf("authorization = %+v, %v, want the token and the query", c.Authorization(), err)
	}
	if resource != u.URL+"/mcp" || len(without) > 0 {
		t.Errorf("resource = %s, upstream requests without the key = %q; want the URL without its query, and none", resource, without)
	}
}
