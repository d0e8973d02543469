package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

func TestServerMetadataURLsAreTriedInOrder(t *testing.T) {
	s := newSite(t)
	document := func(issuer string) string {
		return fmt.Sprintf(`{"issuer":%q,"token_endpoint":%q}`, issuer, s.URL+"/token")
	}
	const oauth, openID = "/.well-known/oauth-authorization-server", "/.well-known/openid-configuration"
	tests := map[string]struct {
		path      string // the path of the issuer's URL
		documents map[string]string
		asked     []string
		fails     bool
	}{
		"first without path":  {"", map[string]string{oauth: document(s.URL), openID: document(s.URL)}, []string{oauth}, false},
		"second without path": {"", map[string]string{openID: document(s.URL)}, []string{oauth, openID}, false},
		"slash":               {"/", map[string]string{oauth: document(s.URL + "/")}, []string{oauth}, false},
		"first with path":     {"/t/1", map[string]string{oauth + "/t/1": document(s.URL + "/t/1")}, []string{oauth + "/t/1"}, false},
		"second with path":    {"/t", map[string]string{openID + "/t": document(s.URL + "/t")}, []string{oauth + "/t", openID + "/t"}, false},
		"third with path": {
			"/t",
			map[string]string{"/t" + openID: document(s.URL + "/t")},
			[]string{oauth + "/t", openID + "/t", "/t" + openID},
			false,
		},
		"path with slash": {"/t/", map[string]string{oauth + "/t": document(s.URL + "/t/")}, []string{oauth + "/t"}, false},
		"nowhere":         {"/t", nil, []string{oauth + "/t", openID + "/t", "/t" + openID, "/t" + oauth}, true},
		"only of the root": {
			"/t", map[string]string{oauth: document(s.URL + "/t")}, []string{oauth + "/t", openID + "/t", "/t" + openID, "/t" + oauth}, true,
		},
		"fourth with path": {
			"/t", map[string]string{"/t" + oauth: document(s.URL + "/t")}, []string{oauth + "/t", openID + "/t", "/t" + openID, "/t" + oauth}, false,
		},
		"of another, then own": {
			"", map[string]string{oauth: document("https://evil.example"), openID: document(s.URL)}, []string{oauth, openID}, false,
		},
		"of another":       {"", map[string]string{oauth: document("https://honest.example")}, []string{oauth, openID}, true},
		"a slash too many": {"", map[string]string{oauth: document(s.URL + "/")}, []string{oauth, openID}, true},
		"a slash too few":  {"/", map[string]string{oauth: document(s.URL)}, []string{oauth, openID}, true},
		"no issuer":        {"", map[string]string{oauth: `{"token_endpoint":"https://as.example/token"}`}, []string{oauth, openID}, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s.replace(test.documents)
			got, err := New(Config{Allow: loopback, RootCAs: s.roots()}).Server(t.Context(), s.URL+test.path)
			if asked := s.requests(); !slices.Equal(asked, test.asked) {
				t.Errorf("requests = %q, want %q", asked, test.asked)
			}
			if test.fails != (err != nil) || (!test.fails && (got.Issuer != s.URL+test.path || got.TokenEndpoint != s.URL+"/token")) {
				t.Errorf("got %+v, %v; want failure: %t", got, err, test.fails)
			}
		})
	}
}

func TestServerMetadataIsFoundAfterARedirectToAFinalSlash(t *testing.T) {
	s := newSite(t)
	s.answerBy(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/") {
			http.Redirect(w, r, r.URL.Path+"/", http.StatusMovedPermanently)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"issuer":%q,"token_endpoint":%q}`, s.URL, s.URL+"/o/token/")
	})
	for name, find := range map[string]func(context.Context, string) (ServerMetadata, error){
		"by its issuer": s.client.Server, "at the MCP server": s.client.OwnServer,
	} {
		if m, err := find(t.Context(), s.URL); err != nil || m.TokenEndpoint != s.URL+"/o/token/" {
			t.Errorf("%s: got the token endpoint %q and error %v, want the one in the metadata", name, m.TokenEndpoint, err)
		}
	}
}

func TestServerMetadataFieldsAreParsed(t *testing.T) {
	s := newSite(t)
	s.put("/.well-known/oauth-authorization-server", fmt.Sprintf(`{
		"issuer": %q, "authorization_endpoint": "https://a.example/authorize?x", "token_endpoint": "https://a.example/token",
		"registration_endpoint": "https://a.example/register", "revocation_endpoint": "https://a.example/revoke",
		"introspection_endpoint": "https://a.example/introspect", "end_session_endpoint": "https://a.example/logout",
		"jwks_uri": "https://a.example/jwks", "code_challenge_methods_supported": ["S256"], "token_endpoint_auth_methods_supported": ["none"],
		"grant_types_supported": ["authorization_code"], "scopes_supported": ["offline_access"], "client_id_metadata_document_supported": true,
		"authorization_response_iss_parameter_supported": true,
		"authorization_grant_profiles_supported": ["urn:ietf:params:oauth:grant-profile:id-jag"], "more": {"a": [1]}
	}`, s.URL))
	got, err := s.client.Server(t.Context(), s.URL)
	want := ServerMetadata{
		Issuer: s.URL, AuthorizationEndpoint: "https://a.example/authorize?x", TokenEndpoint: "https://a.example/token",
		RegistrationEndpoint: "https://a.example/register", RevocationEndpoint: "https://a.example/revoke",
		IntrospectionEndpoint: "https://a.example/introspect", EndSessionEndpoint: "https://a.example/logout", JWKSURI: "https://a.example/jwks",
		CodeChallengeMethodsSupported: []string{"S256"}, TokenEndpointAuthMethodsSupported: []string{"none"},
		GrantTypesSupported: []string{"authorization_code"}, ScopesSupported: []string{"offline_access"},
		AuthorizationGrantProfiles:        []string{"urn:ietf:params:oauth:grant-profile:id-jag"},
		ClientIDMetadataDocumentSupported: true, AuthorizationResponseIssParamSupported: true,
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestMetadataWithInvalidEndpointsIsRefused(t *testing.T) {
	const token = "https://as.example/token"
	set := map[string]func(*ServerMetadata, string){
		"authorization_endpoint": func(m *ServerMetadata, u string) { m.AuthorizationEndpoint = u },
		"token_endpoint":         func(m *ServerMetadata, u string) { m.TokenEndpoint = u },
		"registration_endpoint":  func(m *ServerMetadata, u string) { m.RegistrationEndpoint = u },
		"revocation_endpoint":    func(m *ServerMetadata, u string) { m.RevocationEndpoint = u },
		"introspection_endpoint": func(m *ServerMetadata, u string) { m.IntrospectionEndpoint = u },
		"end_session_endpoint":   func(m *ServerMetadata, u string) { m.EndSessionEndpoint = u },
		"jwks_uri":               func(m *ServerMetadata, u string) { m.JWKSURI = u },
	}
	for name, put := range set {
		for _, bad := range []string{
			"http://as.example/x", "/x", "javascript:alert(1)", "https:///x", "https://u:p@as.example/x", "https://as.example/x#y",
		} {
			m := ServerMetadata{Issuer: "https://as.example", TokenEndpoint: token}
			put(&m, bad)
			if err := m.check("https://as.example"); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("metadata with %s = %s: err = %v, want an error that names the field", name, bad, err)
			}
		}
		m := ServerMetadata{Issuer: "http://as.example", TokenEndpoint: token}
		put(&m, "http://as.example/x")
		if err := m.check("http://as.example"); err != nil {
			t.Errorf("%s over plain HTTP was refused although the issuer uses plain HTTP too: %v", name, err)
		}
	}
	if err := (ServerMetadata{Issuer: "https://as.example"}).check("https://as.example"); err == nil {
		t.Error("a server without a token endpoint was accepted")
	}
}

func TestMetadataIsNotFetchedForInvalidIssuerURLs(t *testing.T) {
	client := New(Config{})
	for _, issuer := range []string{
		"", "as.example", "ftp://as.example", "https://as.example?x", "https://as.example?", "https://as.example#", "https://u@as.example",
		"https://as.example/" + strings.Repeat("x", oauthmeta.MaxURLBytes),
	} {
		if _, err := client.Server(t.Context(), issuer); err == nil || len(err.Error()) > 1024 {
			t.Errorf("Server(%.50s) = %v, want a short error", issuer, err)
		}
	}
}

// issuerAt returns a handler that serves valid authorization server metadata for every issuer URL below the test server s.
func issuerAt(s *site) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path, _ := strings.CutPrefix(r.URL.Path, "/.well-known/oauth-authorization-server")
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"issuer":%q,"token_endpoint":%q}`, s.URL+path, s.URL+"/token")
	}
}

func TestOnlySuccessfulOAuthMetadataLookupsAreCached(t *testing.T) {
	s := newSite(t)
	if _, err := s.client.Server(t.Context(), s.URL); err == nil {
		t.Fatal("the lookup succeeded although no metadata is served")
	}
	s.requests()
	s.answerBy(issuerAt(s))
	for i, want := range []int{1, 0} {
		if _, err := s.client.Server(t.Context(), s.URL); err != nil {
			t.Fatal(err)
		}
		if asked := len(s.requests()); asked != want {
			t.Errorf("lookup %d made %d requests, want %d", i, asked, want)
		}
	}
}

func TestConcurrentCallersShareOneOAuthMetadataLookup(t *testing.T) {
	s := newSite(t)
	release, begun := make(chan struct{}), make(chan struct{}, 100)
	s.answerBy(func(w http.ResponseWriter, r *http.Request) {
		begun <- struct{}{}
		<-release
		issuerAt(s)(w, r)
	})
	impatient, giveUp := context.WithCancel(t.Context())
	gone := make(chan error)
	go func() {
		_, err := s.client.Server(impatient, s.URL)
		gone <- err
	}()
	<-begun
	var waiting sync.WaitGroup
	var failed atomic.Int64
	for range 20 {
		waiting.Go(func() {
			if _, err := s.client.Server(t.Context(), s.URL); err != nil {
				failed.Add(1)
			}
		})
	}
	giveUp()
	if err := <-gone; !errors.Is(err, context.Canceled) {
		t.Errorf("the cancelled caller got %v, want context.Canceled", err)
	}
	close(release)
	waiting.Wait()
	if n := len(s.requests()); n != 1 || failed.Load() != 0 {
		t.Errorf("%d requests, %d callers failed, want one and none", n, failed.Load())
	}
}

func TestNumberOfConcurrentOAuthMetadataLookupsIsLimited(t *testing.T) {
	s := newSite(t)
	s.answerBy(issuerAt(s))
	s.client.lookupSlots.TryAcquire(maxIssuers)
	if _, err := s.client.Server(t.Context(), s.URL); err == nil || !strings.Contains(err.Error(), "try again later") {
		t.Errorf("with all slots taken: got %v, want advice to try again later", err)
	}
	s.client.lookupSlots.Release(1)
	for _, path := range []string{"/a", "/b"} {
		if _, err := s.client.Server(t.Context(), s.URL+path); err != nil {
			t.Errorf("with one free slot: got %v, want the metadata of %s", err, path)
		}
	}
}

func TestCheckPKCERefusesServersWithoutS256(t *testing.T) {
	for name, test := range map[string]struct {
		methods     string
		allowSilent bool
		ok          bool
	}{
		"announced":           {`["plain","S256"]`, false, true},
		"silent":              {`null`, false, false},
		"silent, allowed":     {`null`, true, true},
		"plain only":          {`["plain"]`, false, false},
		"plain only, allowed": {`["plain"]`, true, false},
		"none, allowed":       {`[]`, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			var m ServerMetadata
			if err := jsonv2.Unmarshal([]byte(`{"code_challenge_methods_supported":`+test.methods+`}`), &m); err != nil {
				t.Fatal(err)
			}
			if err := m.CheckPKCE(test.allowSilent); (err == nil) != test.ok || (err != nil && !errors.Is(err, ErrPKCE)) {
				t.Errorf("got %v, want success: %t, and otherwise ErrPKCE", err, test.ok)
			}
		})
	}
	if err := (ServerMetadata{}).CheckPKCE(false); !errors.Is(err, ErrPKCE) {
		t.Errorf("CheckPKCE without the metadata field = %v, want ErrPKCE", err)
	}
}

func TestCheckResponseIssuerRefusesAWrongOrUnexpectedlyMissingIssuer(t *testing.T) {
	const issuer = "https://as.example"
	for _, test := range []struct {
		announced bool
		iss       string
		present   bool
		ok        bool
	}{
		{true, issuer, true, true},
		{true, "", false, false},
		{false, issuer, true, true},
		{false, "", false, true},
		{true, "https://evil.example", true, false},
		{false, "https://evil.example", true, false},
		{false, "", true, false},
		{true, issuer + "/", true, false},
		{true, "https://AS.example", true, false},
		{true, issuer + ":443", true, false},
		{true, "https://as%2eexample", true, false},
	} {
		m := ServerMetadata{Issuer: issuer, AuthorizationResponseIssParamSupported: test.announced}
		if err := m.CheckResponseIssuer(test.iss, test.present); (err == nil) != test.ok || (err != nil && !errors.Is(err, ErrResponseIssuer)) {
			t.Errorf("case %+v: err = %v, want nil if ok, else ErrResponseIssuer", test, err)
		}
	}
}

func FuzzServerMetadata(f *testing.F) {
	f.Add(`{"issuer":"https://as.example","token_endpoint":"https://as.example/token","jwks_uri":"http://as.example/"}`)
	f.Add(`{"issuer":"https://as.example","authorization_endpoint":"javascript:alert(1)","token_endpoint":"https://as.example/token"}`)
	f.Fuzz(func(t *testing.T, body string) {
		var m ServerMetadata
		if err := jsonv2.Unmarshal([]byte(body), &m); err != nil || m.check("https://as.example") != nil {
			return
		}
		if m.Issuer != "https://as.example" || m.TokenEndpoint == "" {
			t.Errorf("accepted the invalid metadata %+v", m)
		}
		for _, endpoint := range []string{
			m.AuthorizationEndpoint, m.TokenEndpoint, m.RegistrationEndpoint, m.RevocationEndpoint, m.IntrospectionEndpoint, m.EndSessionEndpoint,
			m.JWKSURI,
		} {
			if u, err := url.Parse(endpoint); endpoint != "" && (err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil) {
				t.Errorf("accepted the invalid endpoint %q", endpoint)
			}
		}
	})
}
