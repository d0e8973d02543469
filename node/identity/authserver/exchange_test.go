package authserver

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) exchangeFor(subject string, changes map[string]string) *reply {
	f.t.Helper()
	fields := map[string]string{
		"grant_type": grantExchange, "client_id": "FinanceAgent", "client_secret": f.agent, "subject_token": subject,
		"subject_token_type": tokenTypeAccess,
	}
	maps.Copy(fields, changes)
	return f.postToken(fields)
}

func TestTokenExchangeIssuesATokenForTheAgentAndTheUser(t *testing.T) {
	f := newFixture(t)
	f.put("alice", Subject{
		User: "corp#alice", Session: "corp#s1", Expires: f.time().Add(5 * time.Minute), Act: []string{"First"}, Type: "at+jwt",
		Origins: []string{"oa-1"},
	})
	got := f.exchangeFor("alice", map[string]string{"scope": "mcp:tools"})
	token := f.accessToken(got)
	if token.User != "corp#alice" || token.Agent != "FinanceAgent" || token.Session != "corp#s1" || token.GatewayToken != "gt-1" ||
		!slices.Equal(token.Act, []string{"FinanceAgent", "First"}) || !slices.Equal(token.Origins, []string{"oa-1"}) || got.ExpiresIn != 300 ||
		got.IssuedTokenType != tokenTypeAccess {
		t.Errorf("token = %+v, response = %s; want a 300 s token of FinanceAgent for alice, with its actors and origins", token, got.Body)
	}
	// An OAuth client that belongs to no agent can act as one by sending that agent's gateway token as the actor_token.
	got = f.exchangeFor("alice", map[string]string{
		"client_id": appID, "client_secret": "", "actor_token": f.agent, "actor_token_type": tokenTypeAccess,
	})
	if token := f.accessToken(got); token.Agent != "FinanceAgent" || token.Client != appID {
		t.Errorf("token = %+v, want FinanceAgent with the app's client", token)
	}
}

func TestInvalidTokenExchangesAreRefused(t *testing.T) {
	f := newFixture(t)
	soon := f.time().Add(time.Hour)
	f.put("alice", Subject{User: "corp#alice", Expires: soon})
	f.put("narrow", Subject{User: "corp#alice", Expires: soon, Resource: []string{base + "/mcp/crm"}, Scope: []string{"mcp:prompts"}})
	f.put("foreign", Subject{User: "corp#alice", Expires: soon, Resource: []string{"https://other.test"}})
	f.put("id-jag", Subject{User: "corp#alice", Expires: soon, Type: "oauth-id-jag+jwt"})
	f.put("chain", Subject{User: "corp#alice", Expires: soon, Act: []string{"a", "b", "c", "d", "e"}})
	f.put("robot's", Subject{User: "corp#alice", Expires: soon, Agent: "RobotAgent"})
	f.put("expired", Subject{User: "corp#alice", Expires: f.time()})
	f.put("disabled", Subject{User: "corp#bob", Expires: soon})
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "bob", User: "corp#bob"}})
	for name, test := range map[string]struct {
		subject string
		change  map[string]string
		code    string
	}{
		"token of nobody we know": {"other", nil, invalidRequest},
		"no token":                {"", nil, invalidRequest},
		"assertion as a token":    {"id-jag", nil, invalidRequest},
		"too many agents":         {"chain", nil, invalidRequest},
		"token of another agent":  {"robot's", nil, invalidRequest},
		"disabled user":           {"disabled", nil, invalidRequest},
		"expired":                 {"expired", nil, invalidGrant},
		"SAML":                    {"alice", map[string]string{"subject_token_type": "urn:ietf:params:oauth:token-type:saml2"}, invalidRequest},
		"refresh token wanted": {
			"alice", map[string]string{"requested_token_type": "urn:ietf:params:oauth:token-type:refresh_token"}, invalidRequest,
		},
		"audience":                  {"alice", map[string]string{"audience": "x"}, invalidTarget},
		"more than the token opens": {"narrow", map[string]string{"resource": base}, invalidTarget},
		"more than the token may":   {"narrow", map[string]string{"scope": "mcp:tools"}, invalidScope},
		"token for another gateway": {"foreign", nil, invalidTarget},
		"public client":             {"alice", map[string]string{"client_id": appID, "client_secret": ""}, unauthorizedClient},
		"no gateway token as actor": {"alice", map[string]string{"actor_token": "x", "actor_token_type": tokenTypeAccess}, invalidRequest},
		"actor of no type":          {"alice", map[string]string{"actor_token": f.agent}, invalidRequest},
	} {
		if got := f.exchangeFor(test.subject, test.change); got.Code != test.code {
			t.Errorf("%s: %q (%s), want %q", name, got.Code, got.Description, test.code)
		}
	}
	if got := f.exchangeFor("other", nil).Description; !strings.Contains(got, "spec.clients") {
		t.Errorf("the refusal is %q, want it to name spec.clients", got)
	}
	if token := f.accessToken(f.exchangeFor("narrow", nil)); token.Audience != base+"/mcp/crm" ||
		!slices.Equal(token.Scopes, []string{"mcp:prompts"}) {
		t.Errorf("token = %+v, want it limited to /mcp/crm and mcp:prompts", token)
	}
}

func TestIdentityAssertionGrantAcceptsOnlyValidAssertions(t *testing.T) {
	f := newFixture(t)
	good := Subject{
		User: "corp#alice", Expires: f.time().Add(5 * time.Minute), Client: signerID, ID: "j1", Type: "oauth-id-jag+jwt",
		Resource: []string{base + "/mcp/crm"},
		Scope:    []string{"mcp:tools"},
	}
	f.state.Must(&raftfsm.PutClient{Client: raftfsm.Client{
		ID: "client_public", Auth: raftfsm.ClientAuthNone, ExpireTime: f.time().Add(time.Hour).UnixMilli(),
	}})
	redeem := func(change func(*Subject), fields map[string]string) *reply {
		s := good
		if change != nil {
			change(&s)
		}
		f.put("assertion", s)
		form := map[string]string{
			"grant_type": grantAssertion, "assertion": "assertion", "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
		}
		maps.Copy(form, fields)
		return f.postToken(form)
	}
	for name, test := range map[string]struct {
		change func(*Subject)
		fields map[string]string
		code   string
	}{
		"wrong type":            {func(s *Subject) { s.Type = "JWT" }, nil, invalidGrant},
		"for another client":    {func(s *Subject) { s.Client = appID }, nil, invalidGrant},
		"without jti":           {func(s *Subject) { s.ID = "" }, nil, invalidGrant},
		"not valid":             {nil, map[string]string{"assertion": "other"}, invalidGrant},
		"for another resource":  {nil, map[string]string{"resource": base + "/mcp"}, invalidTarget},
		"with scopes of others": {func(s *Subject) { s.Scope = []string{"calendar.read"} }, nil, invalidScope},
		"client that proves nothing": {
			nil, map[string]string{"client_id": "client_public", "client_assertion": "", "client_assertion_type": ""}, unauthorizedClient,
		},
		"document of another client": {
			nil, map[string]string{"client_id": appID, "client_assertion": "", "client_assertion_type": ""}, invalidGrant,
		},
	} {
		if got := redeem(test.change, test.fields); got.Code != test.code {
			t.Errorf("%s: %q, want %q", name, got.Code, test.code)
		}
	}
	got := redeem(nil, nil)
	if token := f.accessToken(got); token.User != "corp#alice" || token.Agent != "RobotAgent" || token.Audience != base+"/mcp/crm" ||
		got.Scope != "mcp:tools" || got.RefreshToken != "" {
		t.Errorf("token = %+v, want RobotAgent for alice at /mcp/crm with mcp:tools, and no refresh token", token)
	}
	// A client that authenticates may redeem the same identity assertion again until the assertion expires.
	redeem(nil, nil).wants(t, "")
	app := func(id string) *reply {
		return redeem(func(s *Subject) { s.ID, s.Client = id, appID }, map[string]string{
			"client_id": appID, "client_assertion": "", "client_assertion_type": "",
		})
	}
	if token := f.accessToken(app("j2")); token.User != "corp#alice" || token.Agent != raftfsm.AgentInteractive || token.Client != appID {
		t.Errorf("token = %+v, want the interactive agent for alice with the app's client", token)
	}
	// A public client must not redeem the same identity assertion (here with the id j2) twice.
	app("j2").wants(t, invalidGrant)
	app("j3").wants(t, "")
}
