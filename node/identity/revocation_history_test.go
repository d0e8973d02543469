package identity

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNoEditRevivesARevokedTokenOfAnIdentityProvider(t *testing.T) {
	put := func(name string, clients ...string) raftfsm.Command {
		return &raftfsm.PutAgent{Time: time.Now().UnixMilli(), Agent: raftfsm.Agent{Name: name, Clients: clients}}
	}
	remove := func(name string) raftfsm.Command {
		return &raftfsm.DeleteAgent{Time: time.Now().UnixMilli(), Name: name, RevocationID: "rv-deletion"}
	}
	revoke := func(kind raftfsm.SubjectKind, subject string) raftfsm.Command {
		return &raftfsm.Revoke{Time: time.Now().UnixMilli(), Revocation: raftfsm.Revocation{ID: "rv", Kind: kind, Subject: subject}}
	}
	const interactive = raftfsm.AgentInteractive
	for name, test := range map[string]struct {
		edits []raftfsm.Command
		want  error
	}{
		"the built-in agent is pruned": {[]raftfsm.Command{revoke(raftfsm.RevokeAgent, interactive), remove(interactive)}, ErrRevoked},
		"the agent is created again": {
			[]raftfsm.Command{put("Chat"), revoke(raftfsm.RevokeAgent, "Chat"), remove("Chat"), put("Chat", "app")}, ErrRevoked,
		},
		"the client gets an agent": {[]raftfsm.Command{revoke(raftfsm.RevokeAgent, interactive), put("Chat", "app")}, ErrRevoked},
		"the client had an agent":  {[]raftfsm.Command{put("Chat", "app"), revoke(raftfsm.RevokeAgent, interactive)}, nil},
		"the client is released":   {[]raftfsm.Command{put("Chat", "app"), revoke(raftfsm.RevokeAgent, "Chat"), put("Chat")}, ErrRevoked},
		"the client moves": {
			[]raftfsm.Command{put("Chat", "corp#app"), revoke(raftfsm.RevokeAgent, "Chat"), put("Chat"), put("Other", "app")}, ErrRevoked,
		},
		"the provider is created again": {[]raftfsm.Command{
			revoke(raftfsm.RevokeUser, ann), &raftfsm.DeleteIdentityProvider{Name: "corp"},
			&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login}},
		}, ErrRevoked},
		"a prune without a revocation":    {[]raftfsm.Command{put(interactive), remove(interactive)}, nil},
		"a deletion without a revocation": {[]raftfsm.Command{put("Chat"), remove("Chat"), put("Chat", "app")}, nil},
	} {
		s, a, _ := newCompany(t)
		for _, edit := range test.edits {
			s.do(edit)
		}
		_, err := a.Authenticate(t.Context(), token(t, map[string]string{"sub": "ann", "azp": "app"}), "/mcp/x")
		if !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestRevocationOfAnIssuerStopsOpenCallsBeforeItsCommit(t *testing.T) {
	s, a, _ := newCompany(t)
	const issuer = "corp#eve"
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}})
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: issuer, IdP: "corp", Subject: "eve"}})
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	s.do(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "t", Hash: hash, Agent: "A", User: ann, IssuingUser: issuer}})
	caller := a.mustAuthenticate(t, bearer(text))
	revoked := raftfsm.Subject{Kind: raftfsm.RevokeUser, ID: issuer}
	s.setPending(revoked)
	if err := a.currentErr(caller); !caller.MayBeAffectedBy(revoked) || !errors.Is(err, ErrRevoked) {
		t.Errorf("affected = %t and error %v, want true and ErrRevoked", caller.MayBeAffectedBy(revoked), err)
	}
}
