package credential

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/keys/clientassertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// IdentityTokens are the tokens of a user's sign-in. On-behalf-of grants exchange them for upstream tokens.
type IdentityTokens struct {
	Access, ID crypto.Secret
}

// identityText is the stored form of IdentityTokens, before it is sealed.
type identityText struct {
	// Access and ID are empty unless mustStoreSignInTokens said otherwise at the last refresh.
	Access string `json:"access"`
	ID     string `json:"id,omitempty"`
	// OldID is set if the ID token is from before the last refresh, because that refresh returned none.
	OldID bool `json:"oldID,omitempty"`
	// Scopes were granted at the sign-in, and are stored only if refreshes must repeat them. Version 0.6.0 ignores and drops them.
	Scopes []string `json:"scopes,omitempty"`
}

func (t IdentityTokens) encode(oldID bool, scopes []string) (crypto.Secret, error) {
	text, err := json.Marshal(identityText{t.Access.ExposeString(), t.ID.ExposeString(), oldID, scopes})
	return crypto.NewSecret(text), err
}

func (t identityText) tokens() IdentityTokens {
	return IdentityTokens{crypto.SecretString(t.Access), crypto.SecretString(t.ID)}
}

// Expires returns the earlier expiry of the two tokens, given that of the access token. It is zero if neither is known.
func (t IdentityTokens) Expires(access time.Time) time.Time {
	id := expiryOf(t.ID)
	if access.IsZero() || (!id.IsZero() && id.Before(access)) {
		return id
	}
	return access
}

func signatureAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	}
}

// expiryOf returns the exp claim of an ID token, or zero. It skips the signature, because the token came directly from its issuer and the
// time only schedules a refresh.
func expiryOf(token crypto.Secret) time.Time {
	parsed, err := jwt.ParseSigned(token.ExposeString(), signatureAlgorithms())
	if err != nil {
		return time.Time{}
	}
	var claims jwt.Claims
	if parsed.UnsafeClaimsWithoutVerification(&claims) != nil || claims.Expiry == nil {
		return time.Time{}
	}
	return claims.Expiry.Time()
}

// SignIn is the result of a user's sign-in at an identity provider.
type SignIn struct {
	User                    string
	Provider                *raftfsm.IdentityProvider
	TokenURL, RevocationURL string
	Tokens                  IdentityTokens
	Refresh                 crypto.Secret // the refresh token; empty if the provider issued none
	Expires                 time.Time     // when the access token expires; zero if unknown
	RefreshExpires          time.Time     // when the refresh token expires; zero if unknown
	Scope                   string        // the granted scope, empty if unknown
	AddedOffline            bool          // the sign-in asked for offline access, although Provider's settings do not
}

// SealedIdentity is the stored form of a sign-in, for the fields of raftfsm.PutSession.
type SealedIdentity struct {
	Credential           raftfsm.Credential
	Tokens, RefreshToken []byte
}

// Identity seals the tokens of a sign-in. It returns nil if they are not needed: no upstream has an on-behalf-of grant, and there is no
// offline refresh token with which to check that the user still has an account.
func (m *Manager) Identity(s SignIn) (*SealedIdentity, error) {
	view := m.store.Read()
	offline := s.AddedOffline || s.Provider.RequestsOfflineAccess()
	needed := (offline && !s.Refresh.Empty()) || exchangesSignIns(view)
	if !needed || s.Tokens.Access.Empty() {
		return nil, nil
	}
	c := raftfsm.Credential{
		Upstream: raftfsm.IdentityUpstream(s.Provider.Name), Subject: raftfsm.UserSubject(s.User), State: raftfsm.CredentialActive,
		Issuer: s.Provider.Issuer, TokenURL: s.TokenURL, RevocationURL: s.RevocationURL, ClientID: s.Provider.ClientID,
	}
	// Some providers omit offline_access from the granted scopes.
	if offline || slices.Contains(strings.Fields(s.Scope), raftfsm.ScopeOffline) {
		c.Scope = raftfsm.ScopeOffline
	}
	c.ID = raftfsm.CredentialID(c.Upstream, c.Subject)
	c.Generation = view.NextGeneration(c.ID)
	m.scheduleNewGrant(&c, s.Tokens.Expires(s.Expires), s.RefreshExpires)
	if s.Refresh.Empty() {
		s.Refresh = reusableRefreshToken(view, endpoint{m}, &c)
	}
	if !mustStoreSignInTokens(view, !s.Refresh.Empty()) {
		s.Tokens = IdentityTokens{}
	}
	scopes := provider.For(c.Issuer, c.TokenURL).SignInScopes(s.Provider.Scopes)
	text, err := s.Tokens.encode(false, scopes)
	if err != nil {
		return nil, fmt.Errorf("encode the tokens of a sign-in: %w", err)
	}
	sealed, err := m.sealing.Seal(&c, c.Generation, text, s.Refresh)
	if err != nil {
		return nil, err
	}
	c.RefreshHash = sealed.RefreshHash
	return &SealedIdentity{Credential: c, Tokens: sealed.Identity, RefreshToken: sealed.RefreshToken}, nil
}

// reusableRefreshToken returns the refresh token of the user's previous sign-in, if the provider accepts it repeatedly. Google issues one
// only when the user consents, and a later sign-in must not end the hourly checks.
func reusableRefreshToken(view raftfsm.View, e endpoint, next *raftfsm.Credential) crypto.Secret {
	old, ok := view.Credential(next.ID)
	if !ok || len(old.RefreshHash) == 0 {
		return crypto.Secret{}
	}
	if old.ClientID != next.ClientID || old.TokenURL != next.TokenURL || !e.Profile(old).Reuse.Repeatable() {
		return crypto.Secret{}
	}
	sealed, ok := view.Secret(raftfsm.RefreshSecret(old.ID, old.Generation))
	if !ok {
		return crypto.Secret{}
	}
	token, _ := e.sealing.open(sealed) // on error the sign-in is stored without a refresh token
	return token
}

// anywhere returns the allowed networks for servers that an operator has configured: all of them.
func anywhere() []string { return []string{"0.0.0.0/0", "::/0"} }

// providerAuth returns the gateway's client authentication at an identity provider.
func (m *Manager) providerAuth(view raftfsm.View, p *raftfsm.IdentityProvider) (tokenclient.ClientAuth, error) {
	auth := providerAuthWithoutSecret(p)
	if p.SecretGeneration == 0 {
		return auth, nil
	}
	sealed, ok := view.Secret(raftfsm.IdentityProviderSecret(p.Name))
	if !ok {
		return auth, fmt.Errorf("the client secret of identity provider %s is not stored", p.Name)
	}
	var err error
	auth.Secret, err = m.sealing.open(sealed)
	if err != nil {
		return auth, fmt.Errorf("open the client secret of identity provider %s: %w", p.Name, err)
	}
	return auth, nil
}

func providerAuthWithoutSecret(p *raftfsm.IdentityProvider) tokenclient.ClientAuth {
	auth := tokenclient.ClientAuth{Method: p.ClientAuth, ClientID: p.ClientID, Audience: p.Issuer}
	if p.ClientKey != nil {
		s := clientassertion.ForProvider(p, crypto.Secret{})
		auth.KeyID = s.KeyID
		auth.Certificate = s.Certificate
		auth.Algorithm = s.Algorithm
		auth.Audience = s.Audience
		auth.IsAudienceConfigured = true
	}
	if p.SecretGeneration == 0 {
		auth.Method = raftfsm.ClientAuthNone
	}
	return auth
}

// providerOf returns the identity provider of a sign-in, unless its issuer or client id has changed since.
func providerOf(view raftfsm.View, c *raftfsm.Credential) (*raftfsm.IdentityProvider, bool) {
	p, ok := view.IdentityProvider(strings.TrimPrefix(c.Upstream, raftfsm.IdentityUpstream("")))
	return p, ok && p.Issuer == c.Issuer && p.ClientID == c.ClientID
}

// refreshIdentity refreshes the tokens of a sign-in.
func (e endpoint) refreshIdentity(
	ctx context.Context, c *raftfsm.Credential, refreshToken crypto.Secret,
) (refresh.Tokens, *refresh.Failure) {
	view := e.store.Read()
	p, ok := providerOf(view, c)
	if !ok {
		return refresh.Tokens{}, &refresh.Failure{
			NotSent: true, Reason: "the identity provider's issuer or client id has changed: the user has to sign in again",
		}
	}
	unsent := func(err error) (refresh.Tokens, *refresh.Failure) {
		return refresh.Tokens{}, &refresh.Failure{NotSent: true, Reason: err.Error()}
	}
	stored, err := openSignIn(view, e.sealing, c)
	if err != nil {
		return unsent(err)
	}
	o, auth, err := e.clientOf(view, c)
	if err != nil {
		return unsent(err)
	}
	req := tokenclient.Refresh(e.Profile(c), c.TokenURL, refreshToken)
	req.Auth = auth
	if len(stored.Scopes) == 0 { // for a sign-in from version 0.6.0, the first successful refresh records them
		stored.Scopes = req.Profile.SignInScopes(p.Scopes)
	}
	req.RepeatScopes(stored.Scopes)
	req.BeforeFirstByte = func() error { return e.mayUse(ctx, c.Upstream, c.ID) }
	got, err := o.ask(ctx, c.Issuer, req)
	if err != nil {
		return refresh.Tokens{}, signInRefresh{endpoint: e, provider: p, signIn: c, client: o, sent: req}.explainFailure(ctx, err)
	}
	e.reportProviderClient(p, nil)
	tokens := IdentityTokens{Access: got.AccessToken, ID: got.IDToken}
	if old := stored.tokens().ID; tokens.ID.Empty() && e.now().Before(expiryOf(old)) {
		tokens.ID = old // a refresh need not return an ID token (OpenID Connect Core section 12.2)
	}
	expires := tokens.Expires(got.Expiry)
	isRefreshable := !got.RefreshToken.Empty() || req.Profile.KeepsOldRefreshToken
	if !mustStoreSignInTokens(e.store.Read(), isRefreshable) {
		// The refresh token is spent, so an error must not fail the refresh. The tokens are stored instead.
		if e.holdUnread(c, IdentityTokens{Access: got.AccessToken, ID: got.IDToken}) == nil {
			tokens = IdentityTokens{}
		}
	}
	text, err := tokens.encode(got.IDToken.Empty(), stored.Scopes)
	if err != nil {
		return refresh.Tokens{}, &refresh.Failure{Reason: "the new tokens cannot be encoded"}
	}
	return refresh.Tokens{
		Access: text, Refresh: got.RefreshToken, Scope: c.Scope, Expires: expires, RefreshExpires: got.RefreshExpiry,
	}, nil
}

func openSignIn(view raftfsm.View, keys sealing, c *raftfsm.Credential) (identityText, error) {
	sealed, ok := view.Secret(raftfsm.IdentitySecret(c.ID, c.Generation))
	if !ok {
		return identityText{}, errors.New("the gateway has no tokens from this user's sign-in at the identity provider")
	}
	return keys.openIdentity(sealed)
}

func (s sealing) openIdentity(sealed *raftfsm.Secret) (stored identityText, err error) {
	text, err := s.open(sealed)
	if err != nil {
		return stored, fmt.Errorf("open the tokens of the sign-in: %w", err)
	}
	if json.Unmarshal(text.Expose(), &stored) != nil {
		return identityText{}, errors.New("the stored tokens of the sign-in are corrupt")
	}
	return stored, nil
}

// identityOf returns the credential that holds the tokens of a user's sign-in.
func identityOf(view raftfsm.View, user string) (*raftfsm.Credential, bool) {
	u, ok := view.User(user)
	if !ok {
		return nil, false
	}
	return view.SignInOf(u)
}

// signedIn returns the tokens of a user's sign-in, and refreshes them first if they have expired or were not stored. It must run on
// the leader.
func (m *Manager) signedIn(ctx context.Context, user string) (*raftfsm.Credential, IdentityTokens, error) {
	const rounds = 3 // a refresh that was under way when the upstream was added may not store its tokens either
	for range rounds {
		view := m.store.Read()
		c, ok := identityOf(view, user)
		if !ok || (c.State != raftfsm.CredentialActive && c.State != raftfsm.CredentialUncertain) {
			break
		}
		if _, ok := providerOf(view, c); !ok {
			break
		}
		if m.unexpired(c) {
			stored, err := openSignIn(view, m.sealing, c)
			if err != nil || stored.Access != "" {
				return c, stored.tokens(), err
			}
		}
		if c.State != raftfsm.CredentialActive || len(c.RefreshHash) == 0 {
			break
		}
		if err := m.refresh.Renew(ctx, c.ID, c.Generation); err != nil {
			if now, ok := identityOf(m.store.Read(), user); !ok || now.State == raftfsm.CredentialEnded {
				break
			}
			return nil, IdentityTokens{}, err
		}
	}
	return nil, IdentityTokens{}, errSignIn
}

// mayBeSignedIn reports whether signedIn could succeed, without contacting the provider. since is the Raft index of the sign-in.
func mayBeSignedIn(view raftfsm.View, user string, now time.Time) (since uint64, ok bool) {
	c, ok := identityOf(view, user)
	if !ok || (c.State != raftfsm.CredentialActive && c.State != raftfsm.CredentialUncertain) {
		return 0, false
	}
	lasts := c.ExpireTime == 0 || now.UnixMilli() < c.ExpireTime
	return c.UpstreamIndex, lasts || (c.State == raftfsm.CredentialActive && len(c.RefreshHash) > 0)
}
