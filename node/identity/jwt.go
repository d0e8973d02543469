package identity

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// verifiedJWT is a cached verification of a JWT. Checking a signature costs more than the rest of a request.
type verifiedJWT struct {
	token    *verifiedToken
	audience []string
	// wholeGateway is set if the audience is one of the provider's spec.audiences, which cover every path, or if the token needs none.
	wholeGateway bool
	// providerIndex is the version (ModifyIndex) of the identity provider's configuration when the token was verified. It is 0 for the
	// gateway's own tokens.
	providerIndex uint64
	validUntil    time.Time
}

const (
	// reverifyInterval is how long a verified signature is trusted, because a provider may withdraw its key.
	reverifyInterval = 10 * time.Minute
	// introspectInterval is how long a token is trusted before the provider is asked again whether it is active, if spec.introspect is set.
	introspectInterval = time.Minute
)

// authenticateJWT identifies the caller by an access token of this gateway or of an identity provider.
func (a *Authenticator) authenticateJWT(ctx context.Context, raw, path string, grace time.Duration) (Caller, error) {
	view := a.State.Read()
	settings, ok := view.Settings()
	if !ok || settings.PublicURL == "" || a.Own == nil {
		return Caller{}, fmt.Errorf("%w: this gateway accepts only gateway tokens (spt_...) until spec.publicURL of the Cluster is set", ErrToken)
	}
	hash := sha256.Sum256([]byte(raw))
	jwt, ok := a.jwts.Get(hash)
	if !ok || !jwt.isCurrent(view, a.now()) {
		var err error
		if jwt, err = a.verifyJWT(ctx, view, settings.PublicURL, raw, grace); err != nil {
			return Caller{}, err
		}
		if ttl := jwt.validUntil.Sub(a.now()); ttl > 0 {
			a.jwts.PutSized(hash, jwt, jwt.token.workloadBytes(), ttl)
		}
	}
	if jwt.token.workload != nil && isForAdminAPI(jwt.audience, settings.PublicURL) {
		return Caller{}, jwt.token.wrapRefusal(view, errForAdminAPI)
	}
	if !jwt.wholeGateway && !slices.ContainsFunc(jwt.audience, func(aud string) bool { return coversPath(aud, settings.PublicURL, path) }) {
		return Caller{}, fmt.Errorf("%w: it is for another resource than %s", ErrToken, settings.PublicURL+path)
	}
	caller, err := a.resolveCaller(jwt.token, grace)
	return caller, jwt.token.wrapRefusal(view, err)
}

// coversPath reports whether a token for a resource is valid at a path. A token for /mcp is valid for each upstream below it.
func coversPath(resource, publicURL, path string) bool {
	return resource == publicURL || resource == publicURL+path || (resource == publicURL+"/mcp" && strings.HasPrefix(path, "/mcp/"))
}

// isCurrent reports whether the verification is recent enough and the identity provider has not been changed since.
func (j *verifiedJWT) isCurrent(view raftfsm.View, now time.Time) bool {
	if j.providerIndex != 0 {
		if p, ok := view.IdentityProvider(j.token.provider); !ok || p.ModifyIndex != j.providerIndex {
			return false
		}
	}
	return now.Before(j.validUntil)
}

func (a *Authenticator) verifyJWT(
	ctx context.Context, view raftfsm.View, publicURL, raw string, grace time.Duration,
) (*verifiedJWT, error) {
	if issuer.IssuerOf(raw) == publicURL {
		return a.verifyOwnJWT(raw)
	}
	p, t, err := a.verifyProviderJWT(ctx, view, raw, grace)
	if err != nil {
		return nil, classifyProviderError(err)
	}
	return a.checkAccessToken(ctx, view, p, t, raw)
}

// classifyProviderError makes an error of verifyProviderJWT wrap ErrUnavailable or ErrToken.
func classifyProviderError(err error) error {
	switch {
	case errors.Is(err, issuer.ErrUnavailable):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case errors.Is(err, ErrToken):
		return err
	}
	return fmt.Errorf("%w: %w", ErrToken, err)
}

func (a *Authenticator) verifyOwnJWT(raw string) (*verifiedJWT, error) {
	t, err := a.Own(raw)
	if errors.Is(err, ErrToken) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrToken, err)
	}
	if t.Index > a.State.Read().Index() {
		return nil, fmt.Errorf("%w: the token is newer than this node's copy of the state", ErrUnknown)
	}
	token := &verifiedToken{
		id: t.ID, origins: t.Origins, session: t.Session, agent: t.Agent, user: t.User, index: t.Index, scoped: true, scopes: t.Scopes,
		act: t.Act, issued: t.Issued, expires: t.Expires, grantExpires: t.GrantExpires, hasValidKey: t.HasValidKey, traded: t.Traded,
		isLocal: t.IsLocal,
	}
	if t.Traded.Groups != nil { // a token carries either the names or their digest
		token.traded.GroupsDigest = digestGroups(t.Traded.Groups)
	}
	if len(t.Origins) > 0 {
		token.id = t.Origins[0]
	}
	if t.Presented != nil {
		token.presented = &PresentedToken{
			Bearer: sha256.Sum256([]byte(raw)), Issued: t.Presented.Issued, IsTraded: true, Sealed: t.Presented.Sealed,
		}
	}
	jwt := &verifiedJWT{token: token, audience: []string{t.Audience}, validUntil: t.Expires}
	if now := a.now(); !now.Before(t.Expires) { // resolveCaller decides whether the token outlives its expiry
		jwt.validUntil = now.Add(reverifyInterval)
	}
	return jwt, nil
}

// verifyProviderJWT finds the identity provider by the token's iss claim, and verifies the token with that provider's keys.
func (a *Authenticator) verifyProviderJWT(
	ctx context.Context, view raftfsm.View, raw string, grace time.Duration,
) (*raftfsm.IdentityProvider, *issuer.Token, error) {
	if err := issuer.CheckSize(raw); err != nil {
		return nil, nil, err
	}
	p := providerByIssuer(view, issuer.IssuerOf(raw))
	if p == nil {
		return nil, nil, fmt.Errorf(
			"%w: its issuer is not an identity provider of this gateway: its iss claim must equal spec.issuer of an IdentityProvider", ErrToken,
		)
	}
	t, err := a.Providers.VerifyWithin(ctx, p, raw, grace)
	return p, t, err
}

// providerByIssuer returns nil if no identity provider has that issuer. An exact match wins over another name of an Entra tenant.
func providerByIssuer(view raftfsm.View, iss string) (found *raftfsm.IdentityProvider) {
	if iss == view.AssertionIssuer() { // or an upstream could call the gateway as its caller
		return nil
	}
	for p := range view.IdentityProviders() {
		if p.Issuer == iss {
			return p
		}
		if issuer.IsTenant(p, iss) {
			found = p
		}
	}
	return found
}

// checkAccessToken checks that a correctly signed JWT is an access token (RFC 9068 section 4, as far as providers follow it).
func (a *Authenticator) checkAccessToken(
	ctx context.Context, view raftfsm.View, p *raftfsm.IdentityProvider, t *issuer.Token, raw string,
) (*verifiedJWT, error) {
	switch {
	case !slices.Contains([]string{"", "jwt", "at+jwt", "jose"}, t.Type):
		// SPIFFE workload tokens may have the typ "jose" (JWT-SVID section 2.3).
		return nil, fmt.Errorf("%w: it is a %s, not an access token", ErrToken, t.Type)
	case isIDToken(p, t):
		return nil, fmt.Errorf("%w: it is an ID token, which grants no access: send an access token", ErrToken)
	case len(t.Audience) == 0:
		if err := checkMissingAudience(p, t); err != nil {
			return nil, err
		}
	}
	if a.now().Before(t.Expires) { // a provider calls every expired token inactive, and resolveCaller judges those
		if err := a.introspect(ctx, p, raw); err != nil {
			return nil, err
		}
	}
	token, err := readProviderToken(p, t)
	if err != nil {
		return nil, err
	}
	if isSignedOut(view, token) {
		return nil, ErrRevoked
	}
	token.index = view.Index()
	if token.user != "" {
		token.claims.isAccessToken = true
		token.presented = &PresentedToken{Bearer: sha256.Sum256([]byte(raw)), Issued: t.Issued}
	}
	jwt := &verifiedJWT{token: token, audience: t.Audience, providerIndex: p.ModifyIndex, validUntil: t.Expires}
	isListed := func(audience string) bool { return slices.Contains(p.Audiences, audience) }
	jwt.wholeGateway = len(t.Audience) == 0 || slices.ContainsFunc(t.Audience, isListed)
	interval := reverifyInterval
	if p.Introspect {
		interval = introspectInterval
	}
	if next := a.now().Add(interval); next.Before(jwt.validUntil) {
		jwt.validUntil = next
	}
	return jwt, nil
}

// checkMissingAudience refuses a token that names no audience, unless an OAuth client has obtained it for itself and the provider's
// settings allow that. The client id then stands in for the audience: resolveAgent refuses a token without a user unless an agent lists
// its client. Another claim in spec.claims.agent cannot stand in, because many clients could share its value.
func checkMissingAudience(p *raftfsm.IdentityProvider, t *issuer.Token) error {
	client := oauthClientOf(t)
	isIdentifiedByClientID := client != "" && client == clientOf(p, t)
	switch {
	case !isIdentifiedByClientID, !isClientCredentialsToken(t, client):
		return fmt.Errorf("%w: it has no aud claim", ErrToken)
	case !p.MachineTokensWithoutAudience:
		return fmt.Errorf(
			"%w: it has no aud claim: if identity provider %s cannot add one, set its spec.machineTokensWithoutAudience", ErrToken, p.Name,
		)
	}
	return nil
}

// introspect asks the identity provider whether an access token is active, if the provider has spec.introspect.
func (a *Authenticator) introspect(ctx context.Context, p *raftfsm.IdentityProvider, raw string) error {
	if !p.Introspect {
		return nil
	}
	active, err := a.Providers.Active(ctx, p, raw)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case !active:
		return ErrRevoked
	}
	return nil
}

// readProviderToken reads the client and the user from the claims of an identity provider's token.
func readProviderToken(p *raftfsm.IdentityProvider, t *issuer.Token) (*verifiedToken, error) {
	out := &verifiedToken{id: cmp.Or(t.ID, p.Name+" token"), provider: p.Name, client: clientOf(p, t), issued: t.Issued, expires: t.Expires}
	if t.Issued.IsZero() {
		return nil, fmt.Errorf("%w: it has no iat claim", ErrToken)
	}
	if isMachineToken(p, t) {
		if out.client == "" && p.AgentClaim == "" {
			out.client = t.Subject
		}
		if out.client == "" {
			return nil, fmt.Errorf(
				"%w: it has no claim %q, which identifies agents of identity provider %s (spec.claims.agent)", ErrToken, p.AgentClaim, p.Name,
			)
		}
		out.workload = readWorkload(p, t)
		out.entries = entriesOf(p.Name, out.client, p.NamedClients || (t.WorkloadsOnly && p.AgentClaim == ""))
		if p.AgentClaim == "" && isGoogleServiceAccount(p, t) { // agents list the numeric id, whichever way the token was obtained
			out.client = t.Subject
			out.entries = append(entriesOf(p.Name, t.Subject, false), out.entries...)
		}
		out.entriesAndPatterns = slices.Concat(out.entries, slices.Collect(p.PatternsFor(out.client)))
		return out, nil
	}
	if err := CheckHostedDomain(p, t); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrToken, err)
	}
	subject := SubjectOf(p, t)
	if subject == "" || strings.Contains(subject, "\x00") {
		return nil, fmt.Errorf("%w: its claim %q does not identify a user", ErrToken, cmp.Or(p.UserClaim, "sub"))
	}
	out.user = raftfsm.UserID(p.Name, subject)
	out.entries = entriesOf(p.Name, out.client, false)
	if sid := t.String("sid"); sid != "" {
		out.session = raftfsm.UserID(p.Name, sid)
	}
	out.claims = readUserClaims(p, t)
	return out, nil
}
