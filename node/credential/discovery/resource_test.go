package discovery

import (
	"fmt"
	"net/http/httptest"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const (
	pathPlace = "/.well-known/oauth-protected-resource/a/mcp"
	rootPlace = "/.well-known/oauth-protected-resource"
)

func TestResourceMetadataURLsAreTriedInOrder(t *testing.T) {
	s := newSite(t)
	document := func(resource string) string {
		return fmt.Sprintf(`{"resource":%q,"authorization_servers":["https://as.example/t"],"scopes_supported":["a","b","a"," "]}`, resource)
	}
	clear := httptest.NewServer(s)
	t.Cleanup(clear.Close)
	mcp := s.URL + "/a/mcp"
	tests := map[string]struct {
		upstream  string // the path of the upstream's URL
		header    string // the metadata URL in the upstream's WWW-Authenticate header
		documents map[string]string
		resource  string // the expected resource, or empty if an error is expected
		asked     []string
	}{
		"header": {
			"/a/mcp", s.URL + "/custom.json",
			map[string]string{"/custom.json": document(mcp), pathPlace: document(mcp)},
			mcp,
			[]string{"/custom.json"},
		},
		"path":          {"/a/mcp", "", map[string]string{pathPlace: document(mcp), rootPlace: document(s.URL)}, mcp, []string{pathPlace}},
		"slash in it":   {"/a/mcp", "", map[string]string{pathPlace: document(mcp + "/")}, mcp + "/", []string{pathPlace}},
		"slash in ours": {"/a/mcp/", "", map[string]string{pathPlace: document(mcp)}, mcp, []string{pathPlace}},
		"root":          {"/a/mcp", "", map[string]string{rootPlace: document(s.URL)}, s.URL, []string{pathPlace, rootPlace}},
		"no path":       {"", "", map[string]string{rootPlace: document(s.URL + "/")}, s.URL + "/", []string{rootPlace}},
		"query": {
			"/a/mcp?k=v", "",
			map[string]string{pathPlace + "?k=v": document(mcp + "?k=v")},
			mcp + "?k=v",
			[]string{pathPlace + "?k=v"},
		},
		"query left out": {"/a/mcp?k=v", "", map[string]string{pathPlace + "?k=v": document(mcp)}, mcp, []string{pathPlace + "?k=v"}},
		"header that is the path": {
			"/a/mcp", s.URL + pathPlace,
			map[string]string{rootPlace: document(s.URL)},
			s.URL,
			[]string{pathPlace, rootPlace},
		},
		"header that is the root": {
			"/a/mcp", s.URL + rootPlace,
			map[string]string{rootPlace: document(s.URL)},
			s.URL,
			[]string{rootPlace, pathPlace, rootPlace},
		},
		"header to nothing": {"/a/mcp", s.URL + "/no", map[string]string{pathPlace: document(mcp)}, mcp, []string{"/no", pathPlace}},
		"header in clear": {
			"/a/mcp", clear.URL + "/custom.json",
			map[string]string{"/custom.json": document(mcp), pathPlace: document(mcp)},
			mcp,
			[]string{pathPlace},
		},
		"header that is no URL": {
			"/a/mcp", "/custom.json",
			map[string]string{pathPlace: document(mcp), "/custom.json": document(mcp)},
			mcp,
			[]string{pathPlace},
		},
		"header of another": {
			"/a/mcp", s.URL + "/custom.json",
			map[string]string{"/custom.json": document(s.URL)},
			"",
			[]string{"/custom.json", pathPlace, rootPlace},
		},
		"path of another": {"/a/mcp", "", map[string]string{pathPlace: document(s.URL + "/b/mcp")}, "", []string{pathPlace, rootPlace}},
		"path of another server": {
			"/a/mcp", "", map[string]string{pathPlace: document("https://evil.example/a/mcp")}, "", []string{pathPlace, rootPlace},
		},
		"path of the root":         {"/a/mcp", "", map[string]string{pathPlace: document(s.URL)}, "", []string{pathPlace, rootPlace}},
		"root of another":          {"/a/mcp", "", map[string]string{rootPlace: document(mcp + "2")}, "", []string{pathPlace, rootPlace}},
		"root of ours (MCP-Nest)":  {"/a/mcp", "", map[string]string{rootPlace: document(mcp)}, mcp, []string{pathPlace, rootPlace}},
		"no resource":              {"/a/mcp", "", map[string]string{pathPlace: document("")}, "", []string{pathPlace, rootPlace}},
		"nowhere":                  {"/a/mcp", "", nil, "", []string{pathPlace, rootPlace}},
		"nowhere, not even ours":   {"", "", nil, "", []string{rootPlace}},
		"two slashes, not one":     {"/a/mcp", "", map[string]string{pathPlace: document(mcp + "//")}, "", []string{pathPlace, rootPlace}},
		"another case of the path": {"/a/mcp", "", map[string]string{pathPlace: document(s.URL + "/A/mcp")}, "", []string{pathPlace, rootPlace}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s.replace(test.documents)
			got, err := s.client.ProtectedResource(t.Context(), s.URL+test.upstream, oauthmeta.Challenge{ResourceMetadata: test.header})
			if asked := s.requests(); !slices.Equal(asked, test.asked) {
				t.Errorf("requests = %q, want %q", asked, test.asked)
			}
			if test.resource == "" {
				if err == nil || !strings.Contains(err.Error(), "set spec.credential.issuer") {
					t.Errorf("got %+v, %v, want an error that says what to set", got, err)
				}
				return
			}
			want := ResourceMetadata{
				Resource: test.resource, AuthorizationServers: []string{"https://as.example/t"}, ScopesSupported: []string{"a", "b"},
			}
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v, want %+v", got, err, want)
			}
		})
	}
}

func TestInvalidAuthorizationServerURLsAreDropped(t *testing.T) {
	many := `"https://as.example"` + strings.Repeat(`,"https://as.example"`, 20)
	tests := map[string]struct {
		servers string
		plain   bool // the upstream uses plain HTTP
		want    []string
	}{
		"one":             {`"https://as.example/t/"`, false, []string{"https://as.example/t/"}},
		"some in clear":   {`"http://as.example","https://as.example"`, false, []string{"https://as.example"}},
		"all in clear":    {`"http://as.example"`, false, nil},
		"clear for clear": {`"http://as.example"`, true, []string{"http://as.example"}},
		"none":            {``, false, nil},
		"no URL":          {`"as.example","/t","","https://","javascript:alert(1)","file:///etc/passwd"`, true, nil},
		"query":           {`"https://as.example?x","https://as.example#x","https://u@as.example"`, false, nil},
		"long":            {`"https://as.example/` + strings.Repeat("x", oauthmeta.MaxURLBytes) + `"`, false, nil},
		"many":            {many, false, slices.Repeat([]string{"https://as.example"}, maxServers)},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			origin := s.URL
			if test.plain {
				clear := httptest.NewServer(s)
				defer clear.Close()
				origin = clear.URL
			}
			s.put(rootPlace, fmt.Sprintf(`{"resource":%q,"authorization_servers":[%s]}`, origin, test.servers))
			got, err := s.client.ProtectedResource(t.Context(), origin, oauthmeta.Challenge{})
			if (err == nil) != (test.want != nil) || !slices.Equal(got.AuthorizationServers, test.want) {
				t.Errorf("got %q, %v, want %q", got.AuthorizationServers, err, test.want)
			}
		})
	}
}

func TestInvalidUpstreamURLsAreRefusedWithoutLeakingPasswords(t *testing.T) {
	client := New(Config{})
	for _, address := range []string{
		"", "mcp.example", "ftp://mcp.example", "https://", "https://user:secret@mcp.example/", "https://mcp.example/#x",
	} {
		m, err := client.ProtectedResource(t.Context(), address, oauthmeta.Challenge{})
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("ProtectedResource(%s) = %+v, %v, want an error without the password", address, m, err)
		}
	}
}

func TestMetadataLookupErrorsOmitTheURLQuery(t *testing.T) {
	s := newSite(t)
	challenge := oauthmeta.Challenge{ResourceMetadata: s.URL + "/m?key=hidden"}
	_, err := s.client.ProtectedResource(t.Context(), s.URL+"/mcp?key=hidden", challenge)
	if err == nil || strings.Contains(err.Error(), "hidden") {
		t.Errorf("got %v, want an error without the query", err)
	}
}

func TestResourceMetadataURLsLowercaseTheHostButNotThePath(t *testing.T) {
	u, err := url.Parse("https://MCP.Example/Mcp")
	if err != nil {
		t.Fatal(err)
	}
	want := []resourceLocation{
		{"https://mcp.example/.well-known/oauth-protected-resource/Mcp", []string{"https://mcp.example/Mcp"}},
		{"https://mcp.example/.well-known/oauth-protected-resource", []string{"https://mcp.example", "https://mcp.example/Mcp"}},
	}
	if got := resourceLocations(u, ""); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzResourceMetadata(f *testing.F) {
	f.Add(`{"resource":"https://mcp.example/mcp","authorization_servers":["https://as.example"],"scopes_supported":["a"]}`)
	f.Add(`{"resource":"https://mcp.example/mcp/","authorization_servers":["http://as.example",""]}`)
	f.Fuzz(func(t *testing.T, body string) {
		var m ResourceMetadata
		if err := jsonv2.Unmarshal([]byte(body), &m); err != nil {
			return
		}
		got, err := m.check([]string{"https://mcp.example/mcp"}, false)
		if err != nil {
			return
		}
		n := len(got.AuthorizationServers)
		if strings.TrimSuffix(got.Resource, "/") != "https://mcp.example/mcp" || n == 0 || n > maxServers {
			t.Errorf("accepted the invalid metadata %+v", got)
		}
		for _, issuer := range got.AuthorizationServers {
			if u, err := url.Parse(issuer); err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" ||
				u.User != nil {
				t.Errorf("accepted the invalid issuer %q", issuer)
			}
		}
	})
}

func TestMetadataFromAnotherNodeMustDescribeTheUpstream(t *testing.T) {
	for _, c := range []struct {
		resource string
		issuers  []string
		isValid  bool
	}{
		{"https://crm.example/mcp", []string{"https://as.example"}, true},
		{"https://crm.example", []string{"https://as.example"}, true},
		{"https://bank.example/mcp", []string{"https://as.example"}, false},
		{"https://crm.example/mcp", []string{"http://as.example"}, false},
		{"https://crm.example/mcp", nil, false},
	} {
		_, err := ResourceMetadata{Resource: c.resource, AuthorizationServers: c.issuers}.CheckFor("https://crm.example/mcp")
		if (err == nil) != c.isValid {
			t.Errorf("metadata for %s at %q: err = %v, want valid = %t", c.resource, c.issuers, err, c.isValid)
		}
	}
}
