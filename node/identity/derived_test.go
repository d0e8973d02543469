package identity

import (
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// present authenticates a request with a fake gateway-issued access token that has the given claims.
func present(t *testing.T, s *store, claims Issued) (Caller, error) {
	claims.Audience = gateway
	a := New(Config{State: s, Own: func(string) (*Issued, error) { return &claims, nil }, IsCutOffSince: func(time.Time) bool { return true }})
	raw := "a." + base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"`+gateway+`"}`)) + ".c"
	return a.Authenticate(t.Context(), http.Header{"Authorization": {"Bearer " + raw}}, "/mcp/x")
}

// authorize stores an OAuth grant by which the user ann lets an app call on her behalf as the agent B.
func (s *store) authorize(id string, expires time.Time) {
	granted := raftfsm.Authorization{ID: id, Client: "app", Agent: "B", User: ann}
	s.do(&raftfsm.PutCode{Code: raftfsm.Code{ID: id, Authorization: granted, ExpireTime: 1}})
	s.do(&raftfsm.TakeCode{ID: id, ExpireTime: expires.UnixMilli()})
}

func TestAccessTokenBecomesInvalidWithItsParentTokenOrGrant(t *testing.T) {
	past, future := time.Now().Add(-time.Minute), time.Now().Add(time.Hour)
	for name, test := range map[string]struct {
		claims Issued
		then   func(*store, *Issued)
		want   error
	}{
		"its agent, which has authenticated with a key": {
			Issued{Expires: future}, func(s *store, _ *Issued) { s.setPending(raftfsm.Subject{Kind: raftfsm.RevokeAgent, ID: "A"}) }, ErrRevoked,
		},
		"the agent of the exchanged authorization": {
			Issued{Expires: future, Origins: []string{"live"}},
			func(s *store, _ *Issued) { s.setPending(raftfsm.Subject{Kind: raftfsm.RevokeAgent, ID: "B"}) }, ErrRevoked,
		},
		"an expired authorization, even under an allowance": {
			Issued{Expires: past, Origins: []string{"live"}}, func(_ *store, c *Issued) { c.Origins = []string{"expired"} }, ErrExpired,
		},
		"the client of an expired token has left its agent, even under an allowance": {
			Issued{Expires: past, Origins: []string{"live"}},
			func(s *store, _ *Issued) { s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}}) }, ErrExpired,
		},
		"the agent of the authorization is deleted and created again": {
			Issued{Expires: future, Origins: []string{"live"}}, func(s *store, _ *Issued) {
				s.do(&raftfsm.DeleteAgent{Name: "B", RevocationID: "rv"})
				s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Clients: []string{"app"}}})
			}, ErrRevoked,
		},
		"a state that this node does not have yet": {Issued{Expires: future}, func(_ *store, c *Issued) { c.Index++ }, ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := newCompany(t)
			s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Clients: []string{"app"}}})
			s.do(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}})
			s.authorize("live", future)
			s.authorize("expired", past)
			test.claims.Agent, test.claims.Index = "A", s.Read().Index()
			if _, err := present(t, s, test.claims); err != nil {
				t.Fatalf("got %v at first, want the token accepted", err)
			}
			test.then(s, &test.claims)
			if _, err := present(t, s, test.claims); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}

func TestExchangedTokenIsLimitedToUpstreamsThatAllItsParentsAllow(t *testing.T) {
	s, _, _ := newCompany(t)
	for id, upstreams := range map[string][]string{"all": nil, "x and y": {"x", "y"}, "y and z": {"y", "z"}, "only z": {"z"}} {
		record := raftfsm.GatewayToken{ID: id, Agent: "A", Upstreams: upstreams}
		copy(record.Hash[:], id)
		s.do(&raftfsm.PutGatewayToken{Token: record})
	}
	for other, want := range map[string][]string{"all": {"x", "y"}, "y and z": {"y"}, "only z": nil} {
		claims := Issued{Agent: "A", Origins: []string{"x and y", other}, Index: s.Read().Index(), Expires: time.Now().Add(time.Hour)}
		c, err := present(t, s, claims)
		// If the parent tokens have no upstream in common, the token must be refused, because an empty list would allow all upstreams.
		if !slices.Equal(c.Upstreams, want) || errors.Is(err, ErrToken) != (want == nil) {
			t.Errorf("with %s: got the upstreams %q and the error %v, want %q, or a refusal if that is empty", other, c.Upstreams, err, want)
		}
	}
}

func TestDeactivatedAccountBlocksAUserWhoHasNeverSignedIn(t *testing.T) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutSCIMUser{MatchByName: true, SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "bob@corp.example"}})
	for email, want := range map[string]error{"bob@corp.example": ErrRevoked, "eve@corp.example": nil} {
		if _, err := a.Authenticate(t.Context(), token(t, map[string]string{"sub": "7", "email": email}), "/mcp/x"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", email, err, want)
		}
	}
}
