package authserver

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) gatewayToken(agent, user string) string {
	f.t.Helper()
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		f.t.Fatal(err)
	}
	f.state.Must(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "gt-" + agent, Hash: hash, Agent: agent, User: user}})
	return token.ExposeString()
}

func TestAgentCannotActAsAnotherAgent(t *testing.T) {
	f := newFixture(t)
	f.put("alice", Subject{User: "corp#alice", Expires: f.time().Add(time.Hour)})
	for actor, want := range map[string]string{f.agent: "", f.gatewayToken("RobotAgent", ""): invalidRequest} {
		f.exchangeFor("alice", map[string]string{"actor_token": actor, "actor_token_type": tokenTypeAccess}).wants(t, want)
	}
	for id, want := range map[string]string{signerID: "", appID: invalidClient} {
		f.postToken(map[string]string{
			"grant_type": "client_credentials", "client_id": id, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
		}).wants(t, want)
	}
}

func TestAssertionIsRefusedForAUserForWhomTheAgentMayNotAct(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "bob", User: "corp#bob"}})
	for _, id := range []string{"dan", "daniel"} {
		f.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + id, IdP: "corp", Subject: id, Sub: "00u4"}})
	}
	f.state.Must(&raftfsm.PutAccess{User: "corp#dan", Barred: true})
	ofAlice := f.gatewayToken("FinanceAgent", "corp#alice")
	for name, test := range map[string]struct {
		secret, user string
		actors       int
		want         string
	}{
		"the token's own user": {ofAlice, "corp#alice", 0, ""},
		"another user":         {ofAlice, "corp#carol", 0, invalidGrant},
		"a deactivated user":   {f.agent, "corp#bob", 0, invalidGrant},
		"an inherited block":   {f.agent, "corp#daniel", 0, invalidGrant},
		"too many agents":      {f.agent, "corp#alice", maxActors, invalidGrant},
	} {
		f.put("assertion", Subject{
			User: test.user, Expires: f.time().Add(time.Minute), Client: "FinanceAgent", ID: name, Type: "oauth-id-jag+jwt",
			Act: make([]string, test.actors),
		})
		got := f.postToken(map[string]string{
			"grant_type": grantAssertion, "assertion": "assertion", "client_id": "FinanceAgent", "client_secret": test.secret,
		})
		if got.Code != test.want {
			t.Errorf("%s: got %q (%s), want %q", name, got.Code, got.Description, test.want)
		}
	}
}
