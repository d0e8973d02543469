package credential

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// known describes a real OAuth provider, with the responses from its documentation. In those responses, $access, $refresh and $life stand
// for the access token, the refresh token and the lifetime.
type known struct {
	profile, issuer, token string
	refresh                string // the refresh endpoint, if it is not the token endpoint
	auth                   raftfsm.ClientAuth
	// first is the response to a code exchange, and next the response to a refresh. If next is empty, first serves for both.
	first, next       string
	limited           string // the body of a response with status 429
	stranger, revoked answer // the responses to a wrong client secret and to a revoked refresh token
}

type answer struct {
	status int
	body   string
}

func knownProviders() []known {
	const (
		plain  = `{"access_token":"$access","token_type":"Bearer","expires_in":$life,"refresh_token":"$refresh"}`
		keeps  = `{"access_token":"$access","token_type":"bearer","expires_in":$life}`
		basic  = raftfsm.ClientSecretBasic
		inBody = raftfsm.ClientSecretPost
	)
	badClient, badGrant := answer{401, `{"error":"invalid_client"}`}, answer{400, `{"error":"invalid_grant"}`}
	return []known{
		{
			profile: "github", issuer: "https://github.com/login/oauth", token: "https://github.com/login/oauth/access_token", auth: inBody,
			first: `{"access_token":"$access","expires_in":$life,"refresh_token":"$refresh","refresh_token_expires_in":15897600,"scope":"",` +
				`"token_type":"bearer"}`,
			stranger: answer{
				200, `{"error":"incorrect_client_credentials","error_description":"The client_id and/or client_secret passed are incorrect."}`,
			},
			revoked: answer{200, `{"error":"bad_refresh_token","error_description":"The refresh token passed is incorrect or expired."}`},
		},
		{
			profile: "slack", issuer: "https://slack.com", token: "https://slack.com/api/oauth.v2.access", auth: basic,
			first: `{"ok":true,"access_token":"$access","token_type":"bot","scope":"commands,incoming-webhook","bot_user_id":"U0","app_id":"A0",` +
				`"expires_in":$life,"refresh_token":"$refresh","team":{"name":"T","id":"T0"},"enterprise":null,"authed_user":{"id":"U1"}}`,
			limited:  `{"ok":false,"error":"ratelimited"}`,
			stranger: answer{200, `{"ok":false,"error":"bad_client_secret"}`},
			revoked:  answer{200, `{"ok":false,"error":"invalid_refresh_token"}`},
		},
		{
			profile: "google", issuer: "https://accounts.google.com", token: "https://oauth2.googleapis.com/token", auth: inBody,
			first: plain,
			next: `{"access_token":"$access","expires_in":$life,"scope":"https://www.googleapis.com/auth/drive.metadata.readonly",` +
				`"token_type":"Bearer"}`,
			stranger: answer{401, `{"error":"deleted_client","error_description":"The OAuth client was deleted."}`},
			revoked:  answer{400, `{"error":"invalid_grant","error_description":"Token has been expired or revoked."}`},
		},
		{
			profile: "atlassian", issuer: "https://auth.atlassian.com", token: "https://auth.atlassian.com/oauth/token", auth: inBody, first: plain,
			stranger: answer{401, `{"error":"access_denied","error_description":"Unauthorized"}`},
			revoked:  answer{403, `{"error":"unauthorized_client","error_description":"refresh_token is invalid"}`},
		},
		{
			profile: "notion", issuer: "https://api.notion.com", token: "https://api.notion.com/v1/oauth/token", auth: basic,
			first: `{"access_token":"$access","token_type":"bearer","refresh_token":"$refresh","bot_id":"b","workspace_name":"W",` +
				`"owner":{"workspace":true}}`,
			stranger: badClient, revoked: badGrant,
		},
		{
			profile: "linear", issuer: "https://linear.app", token: "https://api.linear.app/oauth/token", auth: inBody,
			first:    `{"access_token":"$access","token_type":"Bearer","expires_in":$life,"scope":"read,write","refresh_token":"$refresh"}`,
			stranger: badClient, revoked: badGrant,
		},
		{
			profile: "salesforce", issuer: "https://login.salesforce.com", token: "https://login.salesforce.com/services/oauth2/token", auth: inBody,
			first: `{"access_token":"$access","refresh_token":"$refresh","signature":"s","scope":"refresh_token api",` +
				`"instance_url":"https://a.my.salesforce.com",` +
				`"token_type":"Bearer","issued_at":"1692906450456"}`,
			next:     `{"access_token":"$access","signature":"s","scope":"refresh_token api","token_type":"Bearer","issued_at":"1692906450456"}`,
			stranger: answer{400, `{"error":"invalid_client_id","error_description":"client identifier invalid"}`},
			revoked:  answer{400, `{"error":"invalid_grant","error_description":"expired access/refresh token"}`},
		},
		{
			profile: "hubspot", issuer: "https://app.hubspot.com", token: "https://api.hubapi.com/oauth/v1/token", auth: inBody, first: plain,
			next: `{"token_type":"bearer","refresh_token":"refresh-1","access_token":"$access","expires_in":$life}`, stranger: badClient,
			revoked: answer{400, `{"status":"BAD_REFRESH_TOKEN","message":"missing or invalid refresh token"}`},
		},
		{
			profile: "zoom", issuer: "https://zoom.us", token: "https://zoom.us/oauth/token", auth: basic, first: plain,
			stranger: answer{400, `{"reason":"Invalid client_id or client_secret","error":"invalid_client"}`},
			revoked:  answer{400, `{"reason":"Invalid Token!","error":"invalid_request"}`},
		},
		{
			profile: "box", issuer: "https://account.box.com", token: "https://api.box.com/oauth2/token", auth: inBody, first: plain,
			stranger: answer{400, `{"error":"invalid_client","error_description":"The client credentials are invalid"}`},
			revoked:  answer{400, `{"error":"invalid_grant","error_description":"Refresh token has expired"}`},
		},
		{
			profile: "dropbox", issuer: "https://www.dropbox.com", token: "https://api.dropboxapi.com/oauth2/token", auth: inBody, first: plain,
			next:     keeps,
			stranger: badClient, revoked: answer{400, `{"error":"invalid_grant","error_description":"refresh token is invalid or revoked"}`},
		},
		{
			profile: "figma", issuer: "https://www.figma.com", token: "https://api.figma.com/v1/oauth/token",
			refresh: "https://api.figma.com/v1/oauth/refresh",
			auth:    basic, first: plain, next: keeps, stranger: badClient,
			revoked: answer{400, `{"error":true,"status":400,"message":"Bad request"}`},
		},
		{
			profile: "sentry", issuer: "https://sentry.io", token: "https://sentry.io/oauth/token/", auth: inBody,
			first: `{"access_token":"$access","refresh_token":"$refresh","expires_in":$life,"expires_at":null,"token_type":"bearer",` +
				`"scope":"org:read",` +
				`"user":{"id":"1","name":"A","email":"a@example.com"}}`,
			stranger: answer{400, `{"error":"invalid_client"}`}, revoked: badGrant,
		},
		{
			profile: "cloudflare", issuer: "https://dash.cloudflare.com", token: "https://dash.cloudflare.com/oauth2/token", auth: basic,
			first:    plain,
			stranger: badClient, revoked: badGrant,
		},
		{
			profile: "okta", issuer: "https://acme.okta.com/oauth2/default", token: "https://acme.okta.com/oauth2/default/v1/token", auth: basic,
			first:    plain,
			limited:  `{"errorCode":"E0000047","errorSummary":"API call exceeded rate limit due to too many requests."}`,
			stranger: answer{401, `{"error":"invalid_client","error_description":"Client authentication failed."}`},
			revoked:  answer{400, `{"error":"invalid_grant","error_description":"The refresh token is invalid or expired."}`},
		},
		{
			profile: "entra", issuer: "https://login.microsoftonline.com/t/v2.0", token: "https://login.microsoftonline.com/t/oauth2/v2.0/token",
			auth: inBody,
			first: `{"token_type":"Bearer","scope":"User.Read","expires_in":$life,"ext_expires_in":3600,"access_token":"$access",` +
				`"refresh_token":"$refresh"}`,
			stranger: answer{
				401, `{"error":"invalid_client","error_description":"AADSTS7000215: Invalid client secret provided.","error_codes":[7000215]}`,
			},
			revoked: answer{
				400, `{"error":"invalid_grant","error_description":"AADSTS50173: The provided grant has expired.","error_codes":[50173]}`,
			},
		},
		{
			profile: "auth0", issuer: "https://acme.us.auth0.com/", token: "https://acme.us.auth0.com/oauth/token", auth: inBody, first: plain,
			stranger: answer{401, `{"error":"access_denied","error_description":"Unauthorized"}`},
			revoked:  answer{403, `{"error":"invalid_grant","error_description":"Unknown or invalid refresh token."}`},
		},
		{
			profile: "keycloak", issuer: "https://sso.example/realms/a", token: "https://sso.example/realms/a/protocol/openid-connect/token",
			auth: basic,
			first: `{"access_token":"$access","expires_in":$life,"refresh_expires_in":1800,"refresh_token":"$refresh","token_type":"Bearer",` +
				`"not-before-policy":0,"session_state":"s","scope":"profile email"}`,
			stranger: answer{401, `{"error":"unauthorized_client","error_description":"Invalid client or Invalid client credentials"}`},
			revoked:  answer{400, `{"error":"invalid_grant","error_description":"Token is not active"}`},
		},
	}
}

// actor is a server on loopback that imitates a real OAuth provider. The test redirects connections for the provider's hosts to it.
type actor struct {
	known
	*httptest.Server

	mu        sync.Mutex // protects the fields below
	refusals  []answer   // the responses to the next refreshes, in order
	issued    int
	presented []string // the refresh tokens received so far
	wrong     []string // requests that violate the provider's documented format
}

const (
	clientSecret = "the client's secret"
	firstLife    = 10 * time.Minute // the lifetime of the first access token
)

func (a *actor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	form, id, secret := a.read(r)
	at := "https://" + r.Host + r.URL.Path
	refreshToken, isRefresh := form["refresh_token"]
	if id != "me" || secret != clientSecret || (isRefresh && at != cmp.Or(a.refresh, a.token)) || (!isRefresh && at != a.token) {
		a.wrong = append(a.wrong, fmt.Sprintf("%s of %q with %v", at, id, form))
	}
	text, life := a.first, firstLife
	if isRefresh {
		a.presented = append(a.presented, refreshToken)
		if len(a.refusals) > 0 {
			refusal := a.refusals[0]
			a.refusals = a.refusals[1:]
			respondWith(refusal.status, refusal.body)(w, r)
			return
		}
		text, life = cmp.Or(a.next, a.first), 2*time.Hour
	}
	a.issued++
	fill := strings.NewReplacer(
		"$access", fmt.Sprint("access-", a.issued), "$refresh", fmt.Sprint("refresh-", a.issued), "$life", fmt.Sprint(int(life.Seconds())),
	)
	respondWith(http.StatusOK, fill.Replace(text))(w, r)
}

// read parses a request with the encoding and the client authentication that the provider documents.
func (a *actor) read(r *http.Request) (form map[string]string, id, secret string) {
	form = map[string]string{}
	if a.profile == "notion" {
		_ = json.NewDecoder(r.Body).Decode(&form) // A malformed body shows up later as missing fields.
	} else if r.ParseForm() == nil {
		for name := range r.PostForm {
			form[name] = r.PostForm.Get(name)
		}
	}
	if a.auth == raftfsm.ClientSecretPost {
		return form, form["client_id"], form["client_secret"]
	}
	id, secret, _ = r.BasicAuth()
	secret, _ = url.QueryUnescape(secret)
	return form, id, secret
}

func (a *actor) refuses(list ...answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusals, a.presented = list, nil
}

func (a *actor) saw() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.presented)
}

// newActor starts a server that imitates the provider k, and returns it with a token client that sends all requests to that server.
func newActor(t *testing.T, k known) (*actor, *tokenclient.Client) {
	t.Helper()
	a := &actor{known: k}
	a.Server = httptest.NewUnstartedServer(a)
	at, err := url.Parse(k.token)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{at.Hostname()}, NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	a.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	a.StartTLS()
	t.Cleanup(a.Close)
	roots := x509.NewCertPool()
	roots.AddCert(cert)
	return a, tokenclient.New(tokenclient.Config{RootCAs: roots, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", a.Listener.Addr().String())
	}})
}

// comesBack simulates ann's return from the provider's authorization page to the callback.
func (f *fixture) comesBack(u *raftfsm.Upstream, k known) error {
	f.t.Helper()
	state := rand.Text()
	flow := raftfsm.Flow{
		ID: FlowID(state), Kind: raftfsm.FlowConnect, User: ann, Upstream: u.Name, UpstreamIndex: u.BindingIndex,
		Issuer: k.issuer, TokenURL: k.token, ClientID: u.ClientID, RedirectURI: publicBase + PathCallback,
		ExpireTime: time.Now().Add(time.Hour).UnixMilli(),
	}
	sealed, err := f.sealing.seal(raftfsm.FlowSecret(flow.ID), 1, crypto.SecretString("verifier"))
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutFlow{Time: time.Now().UnixMilli(), Flow: flow, Sealed: sealed})
	f.apply(&raftfsm.TakeFlow{Time: time.Now().UnixMilli(), ID: flow.ID, Attempt: raftfsm.Attempt{ID: refresh.NewAttemptID(), Node: "n1"}})
	taken, _ := f.store.Read().Flow(flow.ID)
	return f.Finish(f.t.Context(), taken, url.Values{"code": {"code"}})
}

func TestAccountIsConnectedRefreshedAndRevokedAtEachSimulatedProvider_Long(t *testing.T) {
	for _, k := range knownProviders() {
		t.Run(k.profile, func(t *testing.T) {
			t.Parallel()
			if got := provider.For(k.issuer, k.token).Name; got != k.profile {
				t.Fatalf("profile = %s, want %s", got, k.profile)
			}
			f := newFixture(t)
			a, client := newActor(t, k)
			f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: publicBase}})
			f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "me"}})
			f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}})
			secret, err := f.held.Named(raftfsm.KeyringControl).Seal(crypto.SecretString(clientSecret), crypto.Binding{
				Kind: "upstream", ID: "crm", Generation: 1,
			})
			if err != nil {
				t.Fatal(err)
			}
			u := f.putOAuthCRM(raftfsm.Upstream{
				URL: "https://crm.example/mcp", Issuer: k.issuer, ClientID: "me", ClientSecret: secret, SecretGeneration: 1, ClientAuth: k.auth,
			})
			o, err := f.authServerClients.of(f.store.Read(), u)
			if err != nil {
				t.Fatal(err)
			}
			o.tokens = client

			if err := f.comesBack(u, k); err != nil {
				t.Fatalf("connecting the account failed: %v", err)
			}
			f.checkToken(u, "access-1")

			// costsNothing checks that a refusal for an unrelated reason, such as a rate limit, does not count as having used up the refresh token.
			costsNothing := func(refusal answer) {
				a.refuses(refusal)
				_, failed := endpoint{f.Manager}.Refresh(t.Context(), f.annsAccount(), crypto.SecretString("refresh-1"))
				if failed == nil || !failed.Verdict.Unconsumed() {
					t.Errorf("after the refusal %v: failure = %+v, want one that leaves the token unconsumed", refusal, failed)
				}
			}
			costsNothing(k.stranger)
			f.waitForFailure("crm", raftfsm.FailureClient)
			costsNothing(answer{http.StatusTooManyRequests, k.limited})

			a.refuses()
			current, err := f.Credential(t.Context(), u, ann)
			if err != nil {
				t.Fatal(err)
			}
			if f.annsAccount().ExpireTime == 0 { // The provider states no expiry, so the upstream's rejection has to trigger the refresh.
				current, err = f.Rejected(t.Context(), u, ann, current)
			} else {
				f.clock.Store(int64(firstLife))
				current, err = f.Credential(t.Context(), u, ann)
			}
			if err != nil || sent(current) != "Bearer access-2" || !slices.Equal(a.saw(), []string{"refresh-1"}) {
				t.Fatalf("expired credential: sent %q (err %v) after refreshes with %v, want access-2 after refresh-1", sent(current), err, a.saw())
			}

			a.refuses(k.revoked)
			if _, err := f.Rejected(t.Context(), u, ann, current); !isOne(err, ErrConnect) || len(a.saw()) != 1 {
				t.Errorf("Rejected after revocation = %v with refreshes %v, want ErrConnect and one refresh", err, a.saw())
			}
			if c := f.annsAccount(); c.State != raftfsm.CredentialEnded {
				t.Errorf("the revoked credential is %s (%s), want ended", c.State, c.Problem)
			}

			a.refuses()
			if err := f.comesBack(u, k); err != nil {
				t.Fatalf("connecting the account again failed: %v", err)
			}
			f.clock.Store(0)
			f.checkToken(u, "access-3")
			if len(a.wrong) > 0 {
				t.Errorf("the provider received malformed requests: %v", a.wrong)
			}
		})
	}
}
