package identity

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// clientOf returns the claim value that identifies the calling agent, or "" if the token has none.
func clientOf(p *raftfsm.IdentityProvider, t *issuer.Token) string {
	if p.AgentClaim != "" {
		return t.String(p.AgentClaim)
	}
	return oauthClientOf(t)
}

// oauthClientOf returns the id of the OAuth client to which a token was issued. The name of that claim depends on the provider.
func oauthClientOf(t *issuer.Token) string {
	for _, name := range []string{"azp", "client_id", "cid", "appid"} {
		if id := t.String(name); id != "" {
			return id
		}
	}
	return ""
}

// isMachineToken reports whether a token belongs to an OAuth client or a workload, and not to a user.
func isMachineToken(p *raftfsm.IdentityProvider, t *issuer.Token) bool {
	isOwnClient := t.Subject != "" && t.Subject == clientOf(p, t)
	return isClientCredentialsToken(t, oauthClientOf(t)) || isOwnClient || isWorkload(p, t) || isGoogleServiceAccount(p, t)
}

const googleServiceAccountDomain = ".gserviceaccount.com"

// isGoogleServiceAccount recognizes the ID token of a service account, which any customer of Google Cloud can have issued for any audience.
// Its azp claim is the account's numeric id if it comes from the metadata server, and the account's address if it comes from a key file.
// The email claim counts only at Google, because other providers may let users choose their address.
func isGoogleServiceAccount(p *raftfsm.IdentityProvider, t *issuer.Token) bool {
	isAccount := func(claim string) bool { return strings.HasSuffix(t.String(claim), googleServiceAccountDomain) }
	return isAccount("azp") || (p.IsGoogle() && isAccount("email"))
}

// isKeycloakServiceAccount recognizes the token of a Keycloak client's own user. Each of its signs depends on a client scope or a setting,
// so any of them is enough.
func isKeycloakServiceAccount(t *issuer.Token, client string) bool {
	if typ := t.String("typ"); typ != "Bearer" && typ != "DPoP" {
		return false
	}
	if t.String("clientHost") != "" || t.String("clientAddress") != "" {
		return true
	}
	if t.String("sid") != "" || t.String("session_state") != "" { // a person could choose the name below too
		return false
	}
	name := t.String("preferred_username")
	namesNobody := name == "" && t.String("email") == "" && strings.Contains(t.Issuer, "/realms/")
	return namesNobody || name == "service-account-"+strings.ToLower(client)
}

// isClientCredentialsToken recognizes the tokens that an OAuth client obtained for itself: those of Auth0, Microsoft Entra and Keycloak,
// and those whose subject is the client (RFC 9068 section 2.2).
func isClientCredentialsToken(t *issuer.Token, client string) bool {
	if grant := t.String("gty"); grant == "client-credentials" || grant == "client_credentials" {
		return true // Auth0 names the grant type, and its sub need not be derived from the client id
	}
	if client == "" {
		return false
	}
	_, v1 := t.Claims["appidacr"]
	_, v2 := t.Claims["azpacr"]
	if _, delegated := t.Claims["scp"]; (v1 || v2) && !delegated && t.String("idtyp") != "user" {
		return true // Entra sends idtyp only if it is configured to, but sends scp whenever there is a user
	}
	auth0 := t.Subject == client+"@clients" // Auth0's tokens in the RFC 9068 format lack the gty (grant type) claim
	return t.Subject == client || t.String("idtyp") == "app" || auth0 || isKeycloakServiceAccount(t, client)
}

// isWorkload recognizes the tokens that a platform issues to its workloads. It knows four platforms by their claims. Other tokens count if
// users cannot sign in at their issuer, or if they have the claim in spec.claims.agent, unless they name an OAuth client or
// spec.claims.user is set.
func isWorkload(p *raftfsm.IdentityProvider, t *issuer.Token) bool {
	_, kubernetes := t.Claims["kubernetes.io"]
	_, gitlab := t.Claims["pipeline_id"]
	switch {
	case kubernetes && strings.HasPrefix(t.Subject, "system:serviceaccount:"):
		return true
	case gitlab && t.String("project_path") != "":
		return true
	case t.String("repository_id") != "" && t.String("workflow_ref") != "": // GitHub Actions
		return true
	case strings.HasPrefix(t.Subject, "spiffe://"):
		return true
	}
	mayBeWorkload := t.WorkloadsOnly || (p.NamedClients && clientOf(p, t) != "")
	return mayBeWorkload && p.UserClaim == "" && oauthClientOf(t) == ""
}

// isIDToken recognizes ID tokens by their claims, because many providers give them the same typ header as access tokens. Some access tokens
// have a nonce too, so an explicit type takes precedence.
func isIDToken(p *raftfsm.IdentityProvider, t *issuer.Token) bool {
	switch {
	case t.Type == "at+jwt" || t.String("typ") == "Bearer" || t.String("token_use") == "access": // the claims of Keycloak and Cognito
		return false
	case t.String("typ") == "ID" || t.String("token_use") == "id":
		return true
	case t.String("nonce") != "" || t.String("at_hash") != "" || t.String("c_hash") != "":
		return true
	}
	// An ID token from a refresh may have none of these claims. Its audience is the gateway's own client, and it has no scope.
	_, scope := t.Claims["scope"]
	_, scp := t.Claims["scp"]
	client := oauthClientOf(t)
	isForOwnClient := slices.Contains(t.Audience, p.ClientID) && (client == "" || client == p.ClientID)
	return isForOwnClient && !scope && !scp && !isMachineToken(p, t)
}

// entriesOf returns the entries of Agent.Clients that stand for an OAuth client of an identity provider: IDP#CLIENT and, unless
// qualifiedOnly is set, the client id alone.
func entriesOf(idp, client string, qualifiedOnly bool) []string {
	entries := []string{raftfsm.NamedClient(idp, client)}
	if qualifiedOnly || strings.Contains(client, "#") { // a client id that contains "#" could pose as the client of another provider
		return entries
	}
	return append(entries, client)
}
