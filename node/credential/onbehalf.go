package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Grant and token types for exchanging a user's sign-in for an upstream token (RFC 8693, RFC 7523).
const (
	grantTokenExchange = "urn:ietf:params:oauth:grant-type:token-exchange"
	grantJWTBearer     = "urn:ietf:params:oauth:grant-type:jwt-bearer"
	typePrefix         = "urn:ietf:params:oauth:token-type:"
	typeIDToken        = typePrefix + "id_token"
)

// errSignIn means that there are no valid sign-in tokens to exchange.
var errSignIn = fmt.Errorf("%w: the user has to sign in at this gateway", ErrConnect)

// errSubjectRefused marks a refusal that concerns the user's own token.
var errSubjectRefused = errors.New("the user's token is not accepted")

// subjectTokens are the user's tokens that an exchange starts from: those of a stored sign-in, or an access token that came with a call.
type subjectTokens struct {
	IdentityTokens
	user        string
	provider    *raftfsm.IdentityProvider
	tokenURL    string // the provider's token endpoint, if the tokens are those of a sign-in
	isPresented bool
}

// onBehalf exchanges a user's sign-in tokens for a token that the upstream accepts.
func (m *Manager) onBehalf(ctx context.Context, u *raftfsm.Upstream, user string) (tokenclient.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*fetchTimeout)
	defer cancel()
	signIn, tokens, err := m.signedIn(ctx, user)
	if now, ok := identityOf(m.store.Read(), user); err != nil && ok && now.Claims != "" {
		err = fmt.Errorf("%w again: %w", errSignIn, err)
	}
	if err != nil {
		return tokenclient.Response{}, err
	}
	p, ok := providerOf(m.store.Read(), signIn)
	if !ok {
		return tokenclient.Response{}, errSignIn
	}
	got, err := m.exchangeSubject(ctx, u, subjectTokens{IdentityTokens: tokens, user: user, provider: p, tokenURL: signIn.TokenURL})
	return got, m.explainRefusal(u, user, signIn, p, err)
}

// exchangeSubject makes the token requests of an upstream's on-behalf-of grant.
func (m *Manager) exchangeSubject(ctx context.Context, u *raftfsm.Upstream, subject subjectTokens) (tokenclient.Response, error) {
	view := m.store.Read()
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return tokenclient.Response{}, err
	}
	if u.Issuer == "" && u.TokenURL == "" && u.Grant != raftfsm.GrantIDJAG {
		// The upstream must not choose which server receives a user's tokens. An identity assertion (ID-JAG) is exempt, because only the server
		// that it is addressed to accepts it.
		return tokenclient.Response{}, errUnusable(u.Name, "it acts on behalf of users, which needs spec.credential.issuer or tokenURL")
	}
	at, err := m.tokenEndpoint(ctx, o, u)
	if err != nil {
		return tokenclient.Response{}, err
	}
	b := &onBehalfRequest{
		Manager: m, view: view, authServerClient: o, upstream: u, tokenTarget: at, subject: subject,
		credential: raftfsm.CredentialID(u.Name, raftfsm.UserSubject(subject.user)),
	}
	exchange := tokenGrants[u.Grant].exchange
	if exchange == nil {
		return tokenclient.Response{}, fmt.Errorf("%w: the grant %s does not exchange users' tokens", ErrNoCredential, u.Grant)
	}
	return exchange(b, ctx)
}

// onBehalfRequest holds the state of one exchange of a user's tokens for an upstream token.
type onBehalfRequest struct {
	*Manager
	view             raftfsm.View
	authServerClient *authServerClient
	upstream         *raftfsm.Upstream
	tokenTarget
	subject    subjectTokens
	credential string
}

// ask sends a form to the upstream's token endpoint, authenticated as the upstream's configured client.
func (b *onBehalfRequest) ask(ctx context.Context, form url.Values) (tokenclient.Response, error) {
	auth, err := b.clientAuth(b.view, b.upstream, b.issuer, b.upstream.ClientID)
	if err != nil {
		return tokenclient.Response{}, err
	}
	return b.send(ctx, b.authServerClient, b.issuer, b.url, auth, form)
}

func (b *onBehalfRequest) send(
	ctx context.Context, o *authServerClient, issuer, at string, auth tokenclient.ClientAuth, form url.Values,
) (tokenclient.Response, error) {
	maps.DeleteFunc(form, func(_ string, values []string) bool { return len(values) == 0 })
	got, err := o.ask(ctx, issuer, tokenclient.Request{
		Endpoint: at, Profile: profileOf(b.upstream, issuer, at), Auth: auth, Form: form,
		BeforeFirstByte: func() error { return b.mayUse(ctx, b.upstream.Name, b.credential) },
	})
	if err == nil {
		return got, nil
	}
	if failed, ok := errors.AsType[*tokenclient.Error](err); ok && needsSignIn(failed, form.Has("subject_token")) {
		return tokenclient.Response{}, fmt.Errorf("%w: %w", errSubjectRefused, err)
	}
	return tokenclient.Response{}, tokenRequestError{at, err}
}

// otherParameter matches error descriptions that blame a part of a token exchange other than the subject token.
var otherParameter = regexp.MustCompile(`(?i)token.type|grant.type|audience|actor|scope|resource|client|parameter`)

// needsSignIn reports whether a refusal concerns the user's own token, which a new sign-in replaces.
func needsSignIn(e *tokenclient.Error, isExchange bool) bool {
	switch {
	case e.Outcome != tokenclient.Refused || e.Status == http.StatusTooManyRequests:
		return false
	case e.Verdict == provider.InvalidToken,
		slices.Contains([]string{"invalid_grant", "interaction_required", "login_required", "consent_required"}, e.Code):
		return true
	}
	// RFC 8693 section 2.2.2 prescribes invalid_request for a bad subject token, but configuration errors have that code too. Older Keycloak
	// versions send invalid_token, a non-standard code that appears at the start of the error description (e.Description).
	refusesToken := e.Code == "invalid_request" || e.Code == "access_denied" || strings.HasPrefix(e.Description, "invalid_token")
	return isExchange && refusesToken && !otherParameter.MatchString(e.Description)
}

func scopeValue(scopes []string) []string {
	if len(scopes) == 0 {
		return nil
	}
	return []string{strings.Join(scopes, " ")}
}

// exchange performs an RFC 8693 token exchange. If spec.credential.actor is set, the gateway's client is named as the actor.
func (b *onBehalfRequest) exchange(ctx context.Context) (tokenclient.Response, error) {
	u := b.upstream
	subject := b.subject
	form := url.Values{
		"grant_type": {grantTokenExchange}, "subject_token": {subject.Access.ExposeString()}, "subject_token_type": {tokenclient.TypeAccessToken},
		"requested_token_type": {tokenclient.TypeAccessToken}, "scope": scopeValue(u.Scopes),
	}
	if u.SubjectToken == "id_token" {
		if subject.ID.Empty() {
			return tokenclient.Response{}, errSignIn
		}
		form["subject_token"], form["subject_token_type"] = []string{subject.ID.ExposeString()}, []string{typeIDToken}
	}
	if kind := u.SubjectTokenType; strings.Contains(kind, ":") {
		form.Set("subject_token_type", kind)
	} else if kind != "" {
		form.Set("subject_token_type", typePrefix+kind)
	}
	for name, value := range u.TokenParams {
		if form.Set(name, value); value == "" {
			form.Del(name)
		}
	}
	if u.Audience != "" {
		form.Set("audience", u.Audience)
	}
	if !profileOf(u, b.issuer, b.url).OmitResource {
		form.Set("resource", b.resource)
	}
	if u.Actor {
		actor, err := b.ask(ctx, url.Values{"grant_type": {"client_credentials"}})
		if err != nil {
			return tokenclient.Response{}, fmt.Errorf("obtain the gateway's actor token: %w", err)
		}
		form.Set("actor_token", actor.AccessToken.ExposeString())
		form.Set("actor_token_type", tokenclient.TypeAccessToken)
	}
	return b.ask(ctx, form)
}

// exchangeJWTBearer presents the user's access token as an assertion, in Microsoft Entra's on-behalf-of variant of RFC 7523.
func (b *onBehalfRequest) exchangeJWTBearer(ctx context.Context) (tokenclient.Response, error) {
	return b.ask(ctx, url.Values{
		"grant_type": {grantJWTBearer}, "assertion": {b.subject.Access.ExposeString()}, "requested_token_use": {"on_behalf_of"},
		"scope": scopeValue(b.upstream.Scopes),
	})
}

// redeemIDJAG obtains an identity assertion (ID-JAG) from the identity provider, and redeems it for a token at the upstream's authorization
// server (draft-ietf-oauth-identity-assertion-authz-grant). Each assertion is used once.
func (b *onBehalfRequest) redeemIDJAG(ctx context.Context) (tokenclient.Response, error) {
	p := b.subject.provider
	token, tokenType := b.subject.ID, typeIDToken
	if b.subject.isPresented {
		token, tokenType = b.subject.Access, tokenclient.TypeAccessToken
	}
	if token.Empty() {
		return tokenclient.Response{}, errSignIn
	}
	audience := cmp.Or(b.upstream.Audience, b.issuer)
	if audience == "" {
		return tokenclient.Response{}, fmt.Errorf(
			"server %s: an identity assertion needs the issuer that redeems it: set spec.credential.issuer or audience", b.upstream.Name,
		)
	}
	auth, err := b.providerAuth(b.view, p)
	if err != nil {
		return tokenclient.Response{}, err
	}
	o, err := b.authServerClients.get(p.CACert, anywhere())
	if err != nil {
		return tokenclient.Response{}, err
	}
	tokenURL, err := b.providerTokenURL(ctx, o)
	if err != nil {
		return tokenclient.Response{}, err
	}
	form := url.Values{
		"grant_type": {grantTokenExchange}, "requested_token_type": {tokenclient.TypeIDJAG}, "audience": {audience},
		"subject_token": {token.ExposeString()}, "subject_token_type": {tokenType}, "scope": scopeValue(b.upstream.Scopes),
	}
	if !b.upstream.OmitResource {
		form.Set("resource", b.resource)
	}
	assertion, err := b.send(ctx, o, p.Issuer, tokenURL, auth, form)
	if err != nil {
		return tokenclient.Response{}, fmt.Errorf("obtain an assertion from identity provider %s: %w", p.Name, err)
	}
	return b.ask(ctx, url.Values{"grant_type": {grantJWTBearer}, "assertion": {assertion.AccessToken.ExposeString()}})
}
