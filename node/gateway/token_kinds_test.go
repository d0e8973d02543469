package gateway

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	mintGateway, mintProvider = "https://gw.example", "https://login.example"
	mintUser                  = "corp#ann"
)

// mint issues every kind of token for the agent "A" and its user. Only signature verification is faked: the real
// Authenticator checks the claims.
type mint struct {
	*rig
	// These maps hold the claims of each token by its text: own for tokens that the gateway issued, and provided for those
	// of the identity provider.
	own, provided sync.Map
}

// tokenKind is a function that issues one kind of token. It returns the token, and the subject that a revocation must name
// to revoke only that token.
type tokenKind func(m *mint, expires time.Time) (string, raftfsm.Subject)

func tokenKinds() map[string]tokenKind {
	return map[string]tokenKind{
		"gateway": (*mint).gatewayToken, "signed-in": (*mint).signedIn, "presented": (*mint).presented,
		"traded": (*mint).traded, "ID-JAG": (*mint).granted,
	}
}

func (r *rig) newMint() *mint {
	m := &mint{rig: r}
	auth := r.config.Authenticator.(*identity.Authenticator)
	auth.Providers = m
	auth.Own = func(raw string) (*identity.Issued, error) {
		claims, _ := m.own.Load(raw)
		return claims.(*identity.Issued), nil
	}
	r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: mintGateway}})
	r.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: mintProvider, ClientID: "sallyport"}})
	now := time.Now().UnixMilli()
	r.apply(&raftfsm.PutUser{Time: now, User: raftfsm.User{ID: mintUser, IdP: "corp", Subject: "ann", LoginTime: now}})
	r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Clients: []string{"app"}}})
	r.policy("users", `permit (principal is User, action, resource);`)
	return m
}

func (m *mint) VerifyWithin(_ context.Context, _ *raftfsm.IdentityProvider, raw string, _ time.Duration) (*issuer.Token, error) {
	claims, _ := m.provided.Load(raw)
	return claims.(*issuer.Token), nil
}

func (*mint) Active(context.Context, *raftfsm.IdentityProvider, string) (bool, error) {
	return true, nil
}

func (m *mint) gatewayToken(expires time.Time) (string, raftfsm.Subject) {
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		m.t.Fatal(err)
	}
	id := rand.Text()
	m.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: "A", Hash: hash, ExpireTime: expires.UnixMilli()}})
	return token.ExposeString(), raftfsm.Subject{Kind: raftfsm.RevokeToken, ID: id}
}

func (m *mint) signedIn(expires time.Time) (string, raftfsm.Subject) {
	id, end := rand.Text(), expires.Add(24*time.Hour).UnixMilli()
	granted := raftfsm.Authorization{ID: id, Client: "editor", Agent: "A", User: mintUser}
	m.apply(&raftfsm.PutCode{Code: raftfsm.Code{ID: id, ExpireTime: end, Authorization: granted}})
	m.apply(&raftfsm.TakeCode{ID: id, ExpireTime: end})
	return m.sign(identity.Issued{Origins: []string{id}, Expires: expires}), raftfsm.Subject{Kind: raftfsm.RevokeToken, ID: id}
}

func (m *mint) presented(expires time.Time) (string, raftfsm.Subject) {
	raw, session := unsignedJWT(mintProvider), rand.Text()
	claims := &issuer.Token{Subject: "ann", Audience: []string{mintGateway}, Issued: time.Now(), Expires: expires}
	if err := json.Unmarshal([]byte(`{"sub":"ann","client_id":"app","sid":"`+session+`"}`), &claims.Claims); err != nil {
		m.t.Fatal(err)
	}
	m.provided.Store(raw, claims)
	return raw, raftfsm.Subject{Kind: raftfsm.RevokeSession, ID: raftfsm.UserID("corp", session)}
}

func (m *mint) traded(expires time.Time) (string, raftfsm.Subject) {
	_, app := m.gatewayToken(expires.Add(24 * time.Hour))
	return m.sign(identity.Issued{
		Origins: []string{app.ID}, Act: []string{"A"}, Expires: expires, GrantExpires: expires,
		Presented: &identity.PresentedToken{Issued: time.Now()},
	}), app
}

func (m *mint) granted(expires time.Time) (string, raftfsm.Subject) {
	_, app := m.gatewayToken(expires.Add(24 * time.Hour))
	return m.sign(identity.Issued{Origins: []string{app.ID}, Expires: expires}), app
}

func (m *mint) sign(claims identity.Issued) string {
	claims.Agent, claims.User = "A", mintUser
	claims.Audience, claims.Scopes = mintGateway, []string{"mcp:tools"}
	claims.Index = m.state.Applied()
	raw := unsignedJWT(mintGateway)
	m.own.Store(raw, &claims)
	return raw
}

func unsignedJWT(iss string) string {
	return "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"`+iss+`"}`)) + "." + rand.Text()
}
