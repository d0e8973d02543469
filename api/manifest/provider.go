package manifest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/jwks"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// IdentityProvider is an OpenID Connect provider at which users sign in, or which issues workload tokens.
type IdentityProvider struct {
	Envelope
	Spec IdentityProviderSpec `json:"spec"`
	// Status is set by the gateway and ignored in writes.
	Status IdentityProviderStatus `json:"status,omitzero" readOnly:"true"`
}

// IdentityProviderStatus is what the gateway has observed about an identity provider.
type IdentityProviderStatus struct {
	// LastError is the latest error from the provider's metadata, authorization, token, key or introspection endpoint.
	LastError LastError `json:"lastError,omitzero"`
	// Warnings are problems that an operator should fix, such as users whose departure the gateway would not notice.
	Warnings []string `json:"warnings,omitempty" maxItems:"64" nullable:"false"`
}

// IdentityProviderSpec holds the provider's issuer, the gateway's client registration there, and the claims to read from its tokens.
type IdentityProviderSpec struct {
	// Issuer is the issuer URL, exactly as in the provider's metadata: https, or http to loopback.
	Issuer string `json:"issuer" maxLength:"2048"`
	// ClientID is the gateway's client id at the provider. Omit it if the provider only issues workload tokens.
	ClientID string `json:"clientID" maxLength:"1024"`
	// ClientSecret is the client's secret. Omit it for a public client.
	ClientSecret Secret `json:"clientSecret,omitzero"`
	// ClientAuth is how the client authenticates. The default depends on the provider's metadata.
	ClientAuth raftfsm.ClientAuth `json:"clientAuth,omitempty" enum:"none,client_secret_basic,client_secret_post,private_key_jwt"`
	// PrivateKey is the key for private_key_jwt, in PEM. It replaces `clientSecret`.
	PrivateKey Secret `json:"privateKey,omitzero"`
	// Certificate is the PEM certificate of `privateKey`, for providers that identify keys by certificate.
	Certificate Text `json:"certificate,omitzero"`
	// KeyID is the key id in client assertions.
	KeyID string `json:"keyID,omitempty" maxLength:"256"`
	// Algorithm is the signature algorithm of client assertions. The default depends on the key.
	Algorithm string `json:"algorithm,omitempty" enum:"RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,ES512,EdDSA"`
	// AssertionAudience is the audience of client assertions: the endpoint that receives them (the default), or the issuer.
	AssertionAudience string `json:"assertionAudience,omitempty" enum:"endpoint,issuer"`
	// Audiences are the audiences accepted in the provider's access tokens, besides the gateway's URLs.
	Audiences []string `json:"audiences,omitempty" maxItems:"64" nullable:"false"`
	// MachineTokensWithoutAudience accepts client credentials tokens without `aud`, such as Amazon Cognito's, if an agent's `clients` lists
	// the client.
	MachineTokensWithoutAudience bool `json:"machineTokensWithoutAudience,omitzero"`
	// Scopes are the scopes requested at sign-in, besides openid. Without any, offline_access is requested if the provider lists it.
	Scopes []string `json:"scopes,omitempty" maxItems:"64" nullable:"false"`
	// Reuse is how the provider treats a reused refresh token: `strict`, `{grace: 30s}`, `overlapping` or `non-rotating`. The default is
	// `strict`, except for some well-known providers.
	Reuse Reuse `json:"reuse,omitempty"`
	// AuthorizeParams are extra parameters of the authorization request.
	AuthorizeParams map[string]string `json:"authorizeParams,omitempty" maxProperties:"16"`
	// Claims names the claims that the gateway reads.
	Claims ClaimNames `json:"claims,omitzero"`
	// Provisioning lets the provider manage users and groups by SCIM.
	Provisioning Provisioning `json:"provisioning,omitzero"`
	// Events describes the provider's security events (Shared Signals). Set it if events and tokens have different issuers or audiences.
	Events Events `json:"events,omitzero"`
	// Logout is the access that a logout at the provider revokes: the logged-out session (the default), or all of the user's access. Some
	// security events also count as logouts, such as a user changing their second factor.
	Logout string `json:"logout,omitempty" enum:"session,user"`
	// Introspect verifies each access token with the provider every minute (RFC 7662).
	Introspect bool `json:"introspect,omitempty"`
	// CACert is a PEM certificate to trust besides the system's roots.
	CACert Text `json:"caCert,omitzero"`
	// JWKS is the public keys of a provider that nodes cannot reach, as a JWK set. Users cannot sign in at such a provider.
	JWKS Text `json:"jwks,omitzero"`
	// UserLimits caps each user's calls, across all agents.
	UserLimits Limits `json:"userLimits,omitzero"`
	// Admins gives admin roles to users (user:SUBJECT), groups (group:ID) and CI jobs (workload:CLAIM=VALUE&CLAIM=VALUE). Only `owner`
	// admins may change a provider that has `admins`.
	Admins Admins `json:"admins,omitzero"`
}

// Provisioning configures how the provider's SCIM client authenticates and identifies users.
type Provisioning struct {
	// Token is the bearer token that the provider sends, at least 32 characters long.
	Token Secret `json:"token,omitzero"`
	// Subject is the SCIM attribute that equals the user's subject in tokens: externalId by default.
	Subject string `json:"subject,omitempty" enum:"externalId,userName"`
	// Grace is how long a deactivated user's connected accounts are kept in case of reactivation, from 1s to 7d: 72h by default. The user
	// always loses access at once.
	Grace Duration `json:"grace,omitzero"`
}

// Events configures which security event tokens (RFC 8417) are accepted.
type Events struct {
	// Issuer is the issuer of security events.
	Issuer string `json:"issuer,omitempty" maxLength:"2048"`
	// Audiences are the audiences accepted in security events.
	Audiences []string `json:"audiences,omitempty" maxItems:"64" nullable:"false"`
}

// ClaimNames names the token claims that hold the user, groups, agent and attributes.
type ClaimNames struct {
	// User is the claim that identifies a user: sub by default.
	User string `json:"user,omitempty" maxLength:"256"`
	// Groups is the claim that lists a user's groups. Dots select a nested claim, as in realm_access.roles.
	Groups string `json:"groups,omitempty" maxLength:"256"`
	// MissingGroups is what a missing groups claim means: the user's groups are `unknown` (the default), or the user has none (`empty`).
	MissingGroups string `json:"missingGroups,omitempty" enum:"unknown,empty"`
	// Agent is the claim that identifies the calling client. By default, the gateway tries `azp`, `client_id`, `cid`, then `appid`.
	// Workloads use `sub`.
	Agent string `json:"agent,omitempty" maxLength:"256"`
	// Attributes are claims that Cedar policies can read as tags on the user.
	Attributes []string `json:"attributes,omitempty" maxItems:"32" nullable:"false"`
}

const (
	maxAudience        = 2048
	maxClaimName       = 256
	scopeOpenID        = "openid"
	missingGroupsEmpty = "empty"
	audienceIssuer     = "issuer"
)

func (i *IdentityProvider) secrets() map[string]value {
	return map[string]value{
		"/spec/clientSecret": &i.Spec.ClientSecret, "/spec/caCert": &i.Spec.CACert, "/spec/jwks": &i.Spec.JWKS,
		"/spec/provisioning/token": &i.Spec.Provisioning.Token, "/spec/privateKey": &i.Spec.PrivateKey, "/spec/certificate": &i.Spec.Certificate,
	}
}

// Validate implements Resource. It does not read the secrets that valueFrom refers to.
func (i *IdentityProvider) Validate() Problems {
	var p Problems
	s := &i.Spec
	i.validate(KindIdentityProvider, i.Spec, &p)
	for at, v := range i.secrets() {
		if secret, ok := v.(*Secret); ok && secret.Ref() != nil {
			p.add(at, vaultOnlyForUpstreams)
		}
	}
	if s.Issuer == "" {
		p.add("/spec/issuer", "is missing: give the issuer URL exactly as in the provider's metadata, such as https://login.example")
	} else {
		checkIssuer("/spec/issuer", s.Issuer, &p)
	}
	isForWorkloads := s.Claims.Agent != "" || !s.JWKS.IsZero() || s.MachineTokensWithoutAudience || s.Admins.record().HasWorkloads()
	if s.ClientID == "" && !isForWorkloads {
		p.add("/spec/clientID", "is missing: give the client id under which the gateway is registered, "+
			"or set spec.claims.agent to sub if the provider has only workloads")
	}
	checkPrintable("/spec/clientID", s.ClientID, &p)
	s.validateClientAuth(&p)
	checkAudiences("/spec/audiences", s.Audiences, &p)
	checkScopes("/spec/scopes", s.Scopes, &p)
	s.Reuse.validate("/spec/reuse", &p)
	checkAuthorizeParams("/spec/authorizeParams", s.AuthorizeParams, &p)
	for at, name := range map[string]string{
		"/spec/claims/user": s.Claims.User, "/spec/claims/groups": s.Claims.Groups, "/spec/claims/agent": s.Claims.Agent,
	} {
		checkPrintable(at, name, &p)
	}
	for i, name := range s.Claims.Attributes {
		if name == "" || len(name) > maxClaimName || !printable(name) || slices.Contains(s.Claims.Attributes[:i], name) {
			p.add(fmt.Sprintf("/spec/claims/attributes/%d", i), "is listed twice, or is not 1 to %d printable characters", maxClaimName)
		}
	}
	s.UserLimits.validate("/spec/userLimits", &p)
	s.validateDeprovisioning(&p)
	s.validateAdmins(&p)
	checkCACert(s.CACert, &p)
	checkJWKS(s.JWKS, &p)
	return p
}

// checkJWKS reports a JWK set that is malformed, has no usable key, or contains a private key.
func checkJWKS(text Text, p *Problems) {
	const at = "/spec/jwks"
	if text.String() == "" {
		return
	}
	var set jwks.Set
	switch document := []byte(text.String()); {
	case jwks.HasSecret(document):
		p.add(at, "contains a private key or a shared secret, which only the provider may have: give only public keys")
	case jsonv2.Unmarshal(document, &set) != nil || set.Keys == nil:
		p.add(at, `is not a JWK set: give the JSON document with "keys" from the provider's jwks_uri`)
	case set.Keys.Check() != nil:
		p.add(at, "is a JWK set in which %v", jwks.ErrNoUsableKey)
	}
}

func checkAudiences(at string, audiences []string, p *Problems) {
	for n, audience := range audiences {
		if audience == "" || len(audience) > maxAudience || !printable(audience) || slices.Contains(audiences[:n], audience) {
			p.add(fmt.Sprintf("%s/%d", at, n), "is listed twice, or is not 1 to %d printable characters", maxAudience)
		}
	}
}

// minProvisioningToken is the minimum length of a SCIM token. The token must resist guessing, because it is stored as a plain hash and its
// holder can provision any user.
const minProvisioningToken = 32

// validateDeprovisioning checks the SCIM and security event settings, through which the provider reports users who leave.
func (s *IdentityProviderSpec) validateDeprovisioning(p *Problems) {
	if token := s.Provisioning.Token.Value(); !token.Empty() && len(token.Expose()) < minProvisioningToken {
		p.add("/spec/provisioning/token", "has fewer than %d characters: generate a token with `openssl rand -hex 32`", minProvisioningToken)
	}
	if grace := time.Duration(s.Provisioning.Grace); grace != 0 && (grace < time.Second || grace > raftfsm.AsidePeriod) {
		p.add("/spec/provisioning/grace", "%s is not between 1s and 7d", grace)
	}
	if s.Provisioning.Subject != "" && !s.Provisioning.Token.Given() { // the grace applies to security events too
		p.add("/spec/provisioning/token", "is missing: the provider needs this token to provision users")
	}
	if s.Events.Issuer != "" {
		checkSecureURL("/spec/events/issuer", s.Events.Issuer, p)
	}
	checkAudiences("/spec/events/audiences", s.Events.Audiences, p)
}

// logoutUser is the value of spec.logout that makes a logout revoke all of the user's access.
const logoutUser = "user"

func (s *IdentityProviderSpec) validateClientAuth(p *Problems) {
	auth := s.clientAuth()
	if (auth == raftfsm.ClientSecretBasic || auth == raftfsm.ClientSecretPost) && !s.ClientSecret.Given() {
		p.add("/spec/clientSecret", "is missing: give the secret, {set: true} to keep the stored one, or clientAuth: none for a public client")
	}
	clientFields{auth, s.ClientSecret, s.PrivateKey, s.Certificate, s.KeyID, s.Algorithm, s.AssertionAudience}.validate("/spec", p)
}

func (s *IdentityProviderSpec) clientAuth() raftfsm.ClientAuth {
	if s.ClientAuth == "" && s.PrivateKey.Given() {
		return raftfsm.PrivateKeyJWT
	}
	return s.ClientAuth
}

func (s *IdentityProviderSpec) clientKey() *raftfsm.ClientKey {
	if s.clientAuth() != raftfsm.PrivateKeyJWT {
		return nil
	}
	return &raftfsm.ClientKey{
		ID: s.KeyID, Algorithm: s.Algorithm, Certificate: []byte(s.Certificate.String()), ForIssuer: s.AssertionAudience == audienceIssuer,
	}
}

// checkIssuer validates an issuer URL. Issuers are compared as strings, so the URL is not normalized.
func checkIssuer(at, text string, p *Problems) {
	if checkSecureURL(at, text, p) && strings.Contains(text, "?") {
		p.add(at, "has a query, which an issuer cannot have (RFC 8414)")
	}
}

// Record converts the document to its stored form, without timestamps and without secrets, which the caller must seal first.
func (i *IdentityProvider) Record() raftfsm.IdentityProvider {
	s := &i.Spec
	scopes := slices.DeleteFunc(slices.Clone(s.Scopes), func(scope string) bool { return scope == scopeOpenID })
	return raftfsm.IdentityProvider{
		Name:        i.Metadata.Name,
		Labels:      i.Metadata.Labels,
		Description: i.Metadata.Description,
		Issuer:      s.Issuer,
		ClientID:    s.ClientID,
		ClientAuth:  s.clientAuth(),
		ClientKey:   s.clientKey(),
		Audiences:   s.Audiences,
		Scopes:      scopes,
		GroupsClaim: s.Claims.Groups,
		CACert:      []byte(s.CACert.String()),
		Keys:        []byte(s.JWKS.String()),

		UserClaim:          s.Claims.User,
		AgentClaim:         s.Claims.Agent,
		ProvisionedSubject: s.Provisioning.Subject,
		ProvisioningGrace:  time.Duration(s.Provisioning.Grace).Milliseconds(),
		EventIssuer:        s.Events.Issuer,
		EventAudiences:     s.Events.Audiences,
		LogoutEndsUser:     s.Logout == logoutUser,
		Introspect:         s.Introspect,
		UserLimits:         raftfsm.Limits(s.UserLimits),
		Attributes:         s.Claims.Attributes,
		AuthorizeParams:    s.AuthorizeParams,
		Reuse:              s.Reuse.canonical(),
		Admins:             s.Admins.record(),

		MissingGroupsAreEmpty:        s.Claims.MissingGroups == missingGroupsEmpty,
		MachineTokensWithoutAudience: s.MachineTokensWithoutAudience,
	}
}

// IdentityProviderOf converts a stored identity provider to a document.
func IdentityProviderOf(r *raftfsm.IdentityProvider) *IdentityProvider {
	i := &IdentityProvider{
		Envelope: envelope(KindIdentityProvider, r.Name, r.Description, r.Labels, r.Meta),
		Spec: IdentityProviderSpec{
			Issuer:          r.Issuer,
			ClientID:        r.ClientID,
			ClientAuth:      r.ClientAuth,
			Audiences:       r.Audiences,
			Scopes:          r.Scopes,
			Claims:          ClaimNames{User: r.UserClaim, Groups: r.GroupsClaim, Agent: r.AgentClaim, Attributes: r.Attributes},
			Events:          Events{Issuer: r.EventIssuer, Audiences: r.EventAudiences},
			Introspect:      r.Introspect,
			UserLimits:      Limits(r.UserLimits),
			CACert:          NewText(string(r.CACert)),
			JWKS:            NewText(string(r.Keys)),
			Reuse:           Reuse(r.Reuse),
			AuthorizeParams: r.AuthorizeParams,

			MachineTokensWithoutAudience: r.MachineTokensWithoutAudience,
		},
	}
	if key := r.ClientKey; key != nil {
		s := &i.Spec
		s.PrivateKey = StoredSecret()
		s.Certificate = NewText(string(key.Certificate))
		s.KeyID = key.ID
		s.Algorithm = key.Algorithm
		if key.ForIssuer {
			s.AssertionAudience = audienceIssuer
		}
	} else if r.SecretGeneration != 0 {
		i.Spec.ClientSecret = StoredSecret()
	}
	if r.Provisions() {
		i.Spec.Provisioning = Provisioning{Token: StoredSecret(), Subject: r.ProvisionedSubject}
	}
	i.Spec.Provisioning.Grace = Duration(time.Duration(r.ProvisioningGrace) * time.Millisecond)
	if r.Admins != nil {
		i.Spec.Admins = Admins(*r.Admins)
	}
	if r.MissingGroupsAreEmpty {
		i.Spec.Claims.MissingGroups = missingGroupsEmpty
	}
	if r.LogoutEndsUser {
		i.Spec.Logout = logoutUser
	}
	return i
}
