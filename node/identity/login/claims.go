package login

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxSubjectBytes = 255 // the longest sub claim that OpenID Connect Core section 2 allows
	maxDisplayBytes = 200
	// maxClaimBytes bounds a claim from the userinfo endpoint, which has to fit into a Raft command.
	maxClaimBytes = 128 << 10
)

// identifyUser verifies the ID token of a sign-in and returns its user. session is the user's session at the provider, or "" if the token
// has no sid claim.
func (l *Login) identifyUser(ctx context.Context, p *provider, g Granted, nonce string) (user raftfsm.User, session string, err error) {
	record := g.Provider
	token, err := p.verifyIDToken(ctx, &oidc.Config{ClientID: record.ClientID, Now: l.now}, g.ID)
	if err != nil {
		return raftfsm.User{}, "", err
	}
	if subtle.ConstantTimeCompare([]byte(token.String("nonce")), []byte(nonce)) != 1 {
		return raftfsm.User{}, "", failed(OutcomeIdentity, "the ID token belongs to another sign-in: its nonce is wrong")
	}
	if err := identity.CheckHostedDomain(record, token); err != nil {
		return raftfsm.User{}, "", failed(OutcomeIdentity, "%w", err)
	}
	var userinfoErr error
	wanted := append(requiredClaims(l.store.Read(), record), cmp.Or(record.UserClaim, "sub"), "name", "email")
	if missing := p.claimsToFetch(token, wanted); len(missing) > 0 {
		if userinfoErr = l.addUserinfo(ctx, p, record, g.Access, token, missing); userinfoErr != nil {
			l.log.Warn("cannot read the claims that an ID token lacks", "provider", record.Name, "claims", missing, "error", userinfoErr)
		}
	}
	subject := identity.SubjectOf(record, token)
	if subject == "" || len(subject) > maxSubjectBytes || strings.ContainsFunc(subject, isUnprintable) {
		return raftfsm.User{}, "", failed(
			OutcomeIdentity, "the ID token's claim %q is empty, too long or not printable: check spec.claims.user", cmp.Or(record.UserClaim, "sub"),
		)
	}
	user = raftfsm.User{
		ID: raftfsm.UserID(record.Name, subject), IdP: record.Name, Subject: subject, LoginTime: l.now().UnixMilli(),
		Claims: identity.AttributesToStore(l.store.Read(), record, token),
	}
	user.SetContact(readContact(token, raftfsm.Contact{}))
	if user.Subject != token.Subject && len(token.Subject) <= maxSubjectBytes {
		user.Sub = token.Subject
	}
	switch groups := identity.ReadGroups(record, token); {
	case groups.Missing && userinfoErr != nil:
		l.onError(record, userinfoErr)
		user.GroupsProblem = "the ID token has no claim " + record.GroupsClaim + ", and the identity provider's userinfo endpoint failed: " +
			"sign in again"
	case groups.Known:
		user.Groups, user.GroupsTime = groups.Names, user.LoginTime
	default:
		user.GroupsProblem = groups.Problem
	}
	if sid := token.String("sid"); sid != "" && len(sid) <= maxSubjectBytes {
		session = raftfsm.UserID(record.Name, sid)
	}
	return user, session, nil
}

// requiredClaims returns the claims that are a policy's only source of a fact, and so are worth a request to the userinfo endpoint. Other
// claims, such as the groups of a provider with SCIM, are read where they arrive anyway.
func requiredClaims(view raftfsm.View, record *raftfsm.IdentityProvider) []string {
	names := slices.Clone(record.Attributes)
	if record.GroupsClaim != "" && !view.ProvisionsGroups(record) {
		names = append(names, record.GroupsClaim)
	}
	return names
}

// verifyIDToken checks an ID token as OpenID Connect Core section 3.1.3.7 requires, except for the nonce.
func (p *provider) verifyIDToken(ctx context.Context, config *oidc.Config, raw crypto.Secret) (*issuer.Token, error) {
	verified, err := p.Verifier(config).Verify(ctx, raw.ExposeString())
	if err != nil {
		return nil, failed(OutcomeIdentity, "verify the ID token: %q", oauthmeta.Sanitize(err.Error()))
	}
	token := &issuer.Token{Subject: verified.Subject}
	if err := verified.Claims(&token.Claims); err != nil {
		return nil, failed(OutcomeIdentity, "the claims of the ID token are not a JSON object")
	}
	if token.String("azp") != config.ClientID && (token.Claim("azp") != nil || len(verified.Audience) > 1) {
		return nil, failed(OutcomeIdentity, "the ID token was issued to another client: its azp claim is not spec.clientID")
	}
	return token, nil
}

// claimsToFetch returns the wanted claims that a token lacks, or nil if the provider has no userinfo endpoint.
func (p *provider) claimsToFetch(token *issuer.Token, wanted []string) []string {
	if p.userinfo == "" {
		return nil
	}
	return slices.DeleteFunc(wanted, func(name string) bool { return token.Claim(name) != nil })
}

// addUserinfo copies the named claims from the userinfo endpoint into token. In the code flow, OpenID Connect Core section 5.4 lets a
// provider return profile claims only there. The groups, name and address come along if token lacks them.
func (l *Login) addUserinfo(
	ctx context.Context, p *provider, record *raftfsm.IdentityProvider, access crypto.Secret, token *issuer.Token, names []string,
) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.userinfo, nil)
	if err != nil {
		return errors.New("the userinfo_endpoint is not a URL")
	}
	r.Header.Set("Authorization", "Bearer "+access.ExposeString())
	var info issuer.Token
	err = oauthmeta.Reader{Client: p.client}.Do(r, &info.Claims, access.ExposeString())
	if refusal, ok := errors.AsType[*oauthmeta.StatusError](err); ok && refusal.Status == http.StatusUnauthorized &&
		l.profile(record.Issuer, p.Endpoint().TokenURL).IsTokenForAPI(record.Scopes) {
		return nil // such a provider puts all claims into the ID token
	}
	if err != nil {
		return fmt.Errorf("call the userinfo endpoint: %w", err)
	}
	// Userinfo must be about the same user as the token (OpenID Connect Core section 5.3.2).
	if token.Subject == "" || info.String("sub") != token.Subject {
		return errors.New("the userinfo endpoint returned the claims of another user than the ID token")
	}
	for _, name := range p.claimsToFetch(token, []string{record.GroupsClaim, "name", "email"}) {
		if size := len(info.Claim(name)); size > 0 && size <= maxClaimBytes {
			names = append(names, name)
		}
	}
	if slices.Contains(names, "email") {
		names = append(names, "email_verified") // the verified flag must come from the same source as the email address
	}
	for _, name := range names {
		value := info.Claim(name)
		if len(value) > maxClaimBytes {
			return fmt.Errorf("the userinfo endpoint returned more than %d bytes for the claim %s", maxClaimBytes, name)
		}
		if value != nil {
			token.Claims[name] = value
		}
	}
	return nil
}

func isUnprintable(c rune) bool { return !unicode.IsGraphic(c) || c == utf8.RuneError }

// displayable returns a claim for display, or "" if it is too long or has unprintable characters.
func displayable(claim string) string {
	if len(claim) > maxDisplayBytes || strings.ContainsFunc(claim, isUnprintable) {
		return ""
	}
	return strings.TrimSpace(claim)
}
