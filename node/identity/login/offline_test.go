package login

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSignInAsksForOfflineAccessByDefaultAndDoesWithoutIt(t *testing.T) {
	const offline, plain = "openid offline_access", "openid"
	for name, test := range map[string]struct {
		scopes      []string
		isUnlisted  bool
		refusal     url.Values // the answer to a request with the scope
		refusesCode bool       // the token endpoint refuses the code of such a request
		want        []string
		outcome     string
	}{
		"listed":         {want: []string{offline}},
		"not listed":     {isUnlisted: true, want: []string{plain}},
		"scopes are set": {scopes: []string{"email"}, want: []string{"openid email"}},
		"invalid_scope":  {refusal: url.Values{"error": {"invalid_scope"}}, want: []string{offline, plain}},
		"Okta's policy": {
			refusal: url.Values{"error": {"access_denied"}, "error_description": {"Policy evaluation failed for this request"}},
			want:    []string{offline, plain},
		},
		"Keycloak's role":   {refusesCode: true, want: []string{offline, plain}},
		"the user declines": {refusal: url.Values{"error": {"access_denied"}}, want: []string{offline}, outcome: OutcomeRefused},
		"the scope is set": {
			scopes: []string{"offline_access"}, refusal: url.Values{"error": {"invalid_scope"}}, want: []string{offline}, outcome: OutcomeServer,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) { p.Scopes = test.scopes })
			askedOffline := func() bool { return f.provider.Asked[len(f.provider.Asked)-1].Get("scope") == offline }
			f.provider.Behave(oauthtest.Behaviour{
				Metadata: func(m map[string]any) {
					if !test.isUnlisted {
						m["scopes_supported"] = strings.Fields(offline)
					}
				},
				Answer: func(answer url.Values) {
					if askedOffline() {
						maps.Copy(answer, test.refusal)
					}
				},
			})
			f.provider.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if test.refusesCode && askedOffline() {
					w.Header().Set("Content-Type", "application/json")
					w.WriteHeader(http.StatusBadRequest)
					_, _ = io.WriteString(w, `{"error":"not_allowed"}`)
					return
				}
				f.provider.ServeToken(w, r)
			}))
			var granted Granted
			f.sealTokens = func(g Granted) (*SealedTokens, error) {
				granted = g
				return nil, nil
			}
			if got := f.signIn(f.browser); got != test.outcome {
				t.Errorf("the outcome is %q, want %q", got, test.outcome)
			}
			var got []string
			for _, query := range f.provider.Asked {
				got = append(got, query.Get("scope"))
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("the provider was asked for %q, want %q", got, test.want)
			}
			if want := test.outcome == "" && got[len(got)-1] == offline; granted.AddedOffline != want {
				t.Errorf("AddedOffline = %t, want %t", granted.AddedOffline, want)
			}
		})
	}
}

const google = "https://accounts.google.com"

func TestGoogleIsAskedForOfflineAccessByItsParameter(t *testing.T) {
	for configured, want := range map[string]string{"": "offline", "online": "online"} {
		f := newFixture(t)
		f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) {
			p.Issuer = google
			if configured != "" {
				p.AuthorizeParams = map[string]string{"access_type": configured}
			}
		})
		record, _ := f.state.Read().IdentityProvider("corp")
		endpoints := oidc.ProviderConfig{AuthURL: google + "/auth", TokenURL: "https://oauth2.googleapis.com/token"}
		f.discovered.Put("corp", discoveryResult{
			record: record.ModifyIndex, until: f.now().Add(metadataTTL), found: &provider{Provider: endpoints.NewProvider(t.Context())},
		})
		address, err := f.Begin(httptest.NewRecorder(), f.request(f.browser), "corp", "", "", "")
		if err != nil || !strings.Contains(address, "access_type="+want) || strings.Contains(address, raftfsm.ScopeOffline) {
			t.Errorf("with access_type %q, got %s (err %v), want access_type=%s and no scope for it", configured, address, err, want)
		}
	}
}
