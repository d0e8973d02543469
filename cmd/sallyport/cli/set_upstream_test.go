package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCreateUpstreamDoesNotBlameTheServerForAnInvalidURL(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnprocessableEntity)
		_, _ = io.WriteString(w, `{"detail":"the document is not valid","errors":[{"location":"body.url","message":"has no scheme"}]}`)
	}))
	t.Cleanup(node.Close)
	e := fieldEdit{isNew: true}
	if err := e.parse([]string{"upstream", "a", "url=127.0.0.1:3000"}); err != nil {
		t.Fatal(err)
	}
	_, err := e.prepare(t.Context(), &cobra.Command{}, client.New(node.URL, crypto.Secret{}, node.Client().Transport))
	if want := "the document is not valid\n  url: has no scheme"; err == nil || err.Error() != want {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestCreateUpstreamDetectsTheGrantTypeUnlessOneIsGiven(t *testing.T) {
	const oauth = `{"status":401,"issuer":"https://as.example"}`
	for _, c := range []struct {
		discovery, assignment string
		grant                 raftfsm.Grant
		userData              bool
	}{
		{`{"status":200}`, "pin=true", raftfsm.GrantNone, false},
		{oauth, "credential.scopes=read", raftfsm.GrantAuthorizationCode, true},
		{oauth, "userData=false", raftfsm.GrantAuthorizationCode, false},
		{oauth, "credential.grant=assertion", raftfsm.GrantAssertion, false},
	} {
		routes := http.NewServeMux()
		routes.HandleFunc("POST /v1/discovery", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, c.discovery) })
		node := httptest.NewServer(routes)
		t.Cleanup(node.Close)
		e, command := fieldEdit{isNew: true}, &cobra.Command{}
		command.SetErr(io.Discard)
		if err := e.parse([]string{"upstream", "a", "url=https://a.example", c.assignment}); err != nil {
			t.Fatal(err)
		}
		draft, err := e.prepare(t.Context(), command, client.New(node.URL, crypto.Secret{}, node.Client().Transport))
		if err != nil {
			t.Fatal(err)
		}
		if s := draft.Resource.(*manifest.Upstream).Spec; s.Credential.Grant != c.grant || s.UserData != c.userData {
			t.Errorf("%s: got the grant %s and userData %t, want %s and %t", c.assignment, s.Credential.Grant, s.UserData, c.grant, c.userData)
		}
	}
}

func TestCreateUpstreamNeedsNoNodeInItsRegionsYet(t *testing.T) {
	for problem, isCreated := range map[string]bool{
		`{"errors":[{"location":"body.regions","message":"no node can be asked"}]}`: true,
		`{"detail":"the server does not respond"}`:                                  false,
	} {
		routes := http.NewServeMux()
		routes.HandleFunc("POST /v1/discovery", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadGateway)
			_, _ = io.WriteString(w, problem)
		})
		node := httptest.NewServer(routes)
		t.Cleanup(node.Close)
		var notes strings.Builder
		e, command := fieldEdit{isNew: true}, &cobra.Command{}
		command.SetErr(&notes)
		if err := e.parse([]string{"upstream", "a", "url=https://a.example", "regions=plant"}); err != nil {
			t.Fatal(err)
		}
		_, err := e.prepare(t.Context(), command, client.New(node.URL, crypto.Secret{}, node.Client().Transport))
		if (err == nil) != isCreated || strings.Contains(notes.String(), "because no node can be asked") != isCreated {
			t.Errorf("after %s, got the error %v and the notes %q, want a note instead of an error: %t", problem, err, &notes, isCreated)
		}
	}
}
