package identity

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A token that an identity provider issues to a machine authenticates as the agent that is configured with its client id, and has no user.
// If there is no such agent, the token is refused.
func TestMachineTokensNeverCountAsUsers(t *testing.T) {
	for name, test := range map[string]struct {
		provider raftfsm.IdentityProvider
		claims   map[string]string
		// id is the client id that an agent needs in its configuration to match the token. It is empty if the token belongs to a person.
		id string
	}{
		"Entra":            {claims: map[string]string{"azp": "app", "azpacr": "1", "sub": "oid", "oid": "oid", "roles": "X"}, id: "app"},
		"Entra, version 1": {claims: map[string]string{"appid": "app", "appidacr": "2", "sub": "oid"}, id: "app"},
		"Entra, user":      {claims: map[string]string{"azp": "app", "azpacr": "1", "sub": "ann", "scp": "access"}},
		"Auth0":            {claims: map[string]string{"azp": "app", "gty": "client-credentials", "sub": "app@clients"}, id: "app"},
		"Auth0, any sub":   {claims: map[string]string{"azp": "app", "gty": "client-credentials", "sub": "agt_7"}, id: "app"},
		"Auth0, no client": {claims: map[string]string{"gty": "client-credentials", "sub": "agt_7"}, id: "agt_7"},
		"Auth0, the agent is another claim": {
			provider: raftfsm.IdentityProvider{AgentClaim: "https://corp/bot"},
			claims:   map[string]string{"azp": "app", "gty": "client-credentials", "sub": "app@clients", "https://corp/bot": "b"}, id: "b",
		},
		"Auth0, RFC 9068":                  {claims: map[string]string{"client_id": "app", "sub": "app@clients"}, id: "app"},
		"a user with a name of Keycloak's": {claims: map[string]string{"azp": "app", "sub": "ann", "preferred_username": "service-account-app"}},
		"Auth0, user":                      {claims: map[string]string{"azp": "app", "gty": "password", "sub": "auth0|ann"}},
		"Google, metadata server":          {claims: map[string]string{"azp": "1047", "sub": "1047"}, id: "1047"},
		"Google, key file":                 {claims: map[string]string{"azp": "bot@other.iam.gserviceaccount.com", "sub": "1047"}, id: "1047"},
		"a user with an address of Google's": {
			claims: map[string]string{"azp": "app", "sub": "ann", "email": "bot@other.iam.gserviceaccount.com"},
		},
		"Keycloak, without the scope profile": {
			claims: map[string]string{"azp": "app", "sub": "7f3a", "typ": "Bearer", "clientHost": "10.0.0.1"}, id: "app",
		},
		"Keycloak, with a session": {
			claims: map[string]string{"azp": "app", "sub": "7f3a", "typ": "Bearer", "sid": "s", "clientAddress": "10.0.0.1"}, id: "app",
		},
		"Keycloak, without any scope": {claims: map[string]string{"azp": "app", "sub": "7f3a", "typ": "Bearer", "realm": "corp"}, id: "app"},
		"Keycloak, user":              {claims: map[string]string{"azp": "app", "sub": "ann", "typ": "Bearer", "sid": "s", "realm": "corp"}},
		"Kubernetes": {
			claims: map[string]string{"sub": "system:serviceaccount:agents:bot", "kubernetes.io": "{}"}, id: "system:serviceaccount:agents:bot",
		},
		"GitHub": {
			provider: raftfsm.IdentityProvider{AgentClaim: "repository", NamedClients: true},
			claims:   map[string]string{"sub": "repo:o/r:ref:refs/heads/main", "repository": "o/r", "repository_id": "7", "workflow_ref": "w"},
			id:       "corp#o/r",
		},
		"platform where people sign in, too": {
			provider: raftfsm.IdentityProvider{AgentClaim: "job", NamedClients: true}, claims: map[string]string{"sub": "s", "job": "nightly"},
			id: "corp#nightly",
		},
		"its people": {
			provider: raftfsm.IdentityProvider{AgentClaim: "job", NamedClients: true}, claims: map[string]string{"sub": "ann", "azp": "app"},
		},
		"GitLab": {
			claims: map[string]string{"sub": "project_path:o/r", "project_path": "o/r", "pipeline_id": "7"}, id: "project_path:o/r",
		},
		"SPIFFE": {claims: map[string]string{"sub": "spiffe://corp/bot", "type": "jose"}, id: "spiffe://corp/bot"},
		"cloud": {
			claims: map[string]string{"sub": "arn:aws:iam::1:role/bot", "unattended": "yes"}, id: "corp#arn:aws:iam::1:role/bot",
		},
		"no sign-in, but a client": {claims: map[string]string{"sub": "ann", "azp": "app", "unattended": "yes"}},
		"no sign-in, but a claim for it": {
			provider: raftfsm.IdentityProvider{UserClaim: "sub"}, claims: map[string]string{"sub": "ann", "unattended": "yes"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, a, _ := newCompany(t)
			test.provider.Name, test.provider.Issuer = "corp", login
			s.do(&raftfsm.PutIdentityProvider{Provider: test.provider})
			c, err := a.Authenticate(t.Context(), token(t, maps.Clone(test.claims)), "/mcp/x")
			if test.id == "" {
				if err != nil || c.UserID() != raftfsm.UserID("corp", test.claims["sub"]) {
					t.Fatalf("got the user %q (error %v), want the token's subject", c.UserID(), err)
				}
				return
			}
			if listed := "corp#" + strings.TrimPrefix(test.id, "corp#"); !errors.Is(err, ErrToken) ||
				!strings.Contains(err.Error(), "'"+listed+"'") {
				t.Fatalf("an unlisted client got %v, want ErrToken with the name to list", err)
			}
			s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Bot", Clients: []string{test.id}}})
			if c, err = a.Authenticate(t.Context(), token(t, maps.Clone(test.claims)), "/mcp/x"); err != nil || c.Agent.Name != "Bot" ||
				c.User != nil {
				t.Errorf("listed as %s, got the agent %+v and user %q (error %v), want Bot and no user", test.id, c.Agent, c.UserID(), err)
			}
		})
	}
}

func TestClientIDWithAProviderPrefixMatchesOnlyThatProvidersTokens(t *testing.T) {
	for name, test := range map[string]struct {
		listed, client string
		named, want    bool
	}{
		"by the client id":                     {"app", "app", false, true},
		"by the client id, of a workload":      {"app", "app", true, false},
		"by the provider":                      {"corp#app", "app", true, true},
		"by another provider":                  {"other#app", "app", false, false},
		"client that pretends to be another's": {"other#app", "other#app", false, false},
	} {
		s, a, _ := newCompany(t)
		s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "corp", Issuer: login, AgentClaim: "bot", NamedClients: test.named,
		}})
		s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Bot", Clients: []string{test.listed}}})
		_, err := a.Authenticate(t.Context(), token(t, map[string]string{"sub": test.client, "bot": test.client}), "/mcp/x")
		if (err == nil) != test.want {
			t.Errorf("%s: err = %v, want accepted = %v", name, err, test.want)
		}
	}
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, AgentClaim: "repository"}})
	if _, err := a.Authenticate(t.Context(), token(t, map[string]string{"sub": "spiffe://corp/bot"}), "/mcp/x"); err == nil ||
		!strings.Contains(err.Error(), "spec.claims.agent") {
		t.Errorf("a workload without the agent claim got %v, want advice about spec.claims.agent", err)
	}
}
