package manifest

import (
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestInvalidSecretRefsAreRefused(t *testing.T) {
	const ref = `{"valueFrom":{"vault":{"path":"kv/x","key":"k"}}}`
	for _, c := range []struct{ kind, spec, want string }{
		{"Upstream", `{"credential":{"clientSecret":{"valueFrom":{"vault":{"path":"kv/x/../y","key":"k"}}}}}`, "not a Vault path"},
		{"Upstream", `{"credential":{"clientSecret":{"valueFrom":{"vault":{"path":"kv/x"}}}}}`, "vault.key must be"},
		{"Upstream", `{"credential":{"clientSecret":{"valueFrom":{"env":"E","vault":{"path":"kv/x","key":"k"}}}}}`, "one of env, file"},
		{"Upstream", `{"caCert":` + ref + `}`, "is not a secret field"},
		{"IdentityProvider", `{"issuer":"https://login.example","clientID":"c","clientSecret":` + ref + `}`, "only for servers"},
		{"Cluster", `{"secretPaths":{"crm":["kv/*"]}}`, "not a Vault path"},
		{"Cluster", `{"secretPaths":{"*":["kv"]}}`, "not the name of a server"},
		{"Cluster", `{"secretPaths":{"crm":[]}}`, "list at least one"},
	} {
		r, err := Decode([]byte(`{"apiVersion":"sallyport/v1","kind":"` + c.kind + `","metadata":{"name":"default"},"spec":` + c.spec + `}`))
		if err == nil {
			err = r.Validate().orNil()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.spec, err, c.want)
		}
	}
}

func TestSecretFieldsSayWhereEachKeyIsSent(t *testing.T) {
	u := Upstream{Spec: UpstreamSpec{Credential: CredentialSpec{
		Header: StaticHeader{Name: "x-main"}, Headers: []StaticHeader{{Name: "x-key"}},
		Query: []StaticHeader{{Name: "token"}}, Path: []StaticHeader{{Name: "key"}},
	}}}
	type field struct {
		name   string // Vault references are stored under it
		place  Place
		sentAs string
	}
	var got []field
	for _, f := range u.SecretFields() {
		got = append(got, field{f.Name, f.Place, f.SentAs})
	}
	want := []field{
		{"clientSecret", "", ""},
		{"privateKey", "", ""},
		{"header", PlaceHeader, "x-main"},
		{"clientKey", "", ""},
		{"headers/X-Key", PlaceHeader, "X-Key"},
		{"query/token", PlaceQuery, "token"},
		{"path/key", PlacePath, "key"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the fields %q, want %q", got, want)
	}
}

func FuzzSecretRef(f *testing.F) {
	f.Add([]byte(`{"valueFrom":{"vault":{"path":"kv/data/crm","key":"token"}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var s, again Secret
		if s.UnmarshalJSON(text) != nil || s.Ref() == nil {
			return
		}
		shown, err := s.MarshalJSON()
		if err != nil || again.UnmarshalJSON(shown) != nil || *again.Ref() != *s.Ref() || !raftfsm.ValidVaultPath(s.Ref().Path) {
			t.Errorf("%s encodes as %s (err %v), want the same valid reference", text, shown, err)
		}
	})
}
