package operations

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// testState is a cluster state with a clock, for testing functions that only read the state.
type testState struct {
	*statetest.State
	now time.Time
}

func newState(t *testing.T, level uint16) testState {
	s := statetest.NewAt(t, level, "https://gateway.example")
	stored, _ := s.Read().Node("n1")
	upgraded := *stored
	upgraded.Level = raftfsm.Level // The node supports the newest feature level, so that a test can raise the cluster to it.
	s.Must(&raftfsm.PutNode{Node: upgraded})
	return testState{s, time.Unix(1_800_000_000, 0).UTC()}
}

// putUpstream stores the upstream "u", for which each user connects their own account through OAuth.
func (s testState) putUpstream(address string, scopes ...string) {
	s.Must(&raftfsm.PutUpstream{
		Time: s.now.UnixMilli(), AsideUntil: s.now.Add(raftfsm.AsidePeriod).UnixMilli(),
		Upstream: raftfsm.Upstream{Name: "u", URL: address, Grant: raftfsm.GrantAuthorizationCode, Scopes: scopes},
	})
}

// connect stores an OAuth account of the user corp#alice at the upstream "u", with the scope "read" and a refresh token.
func (s testState) connect() {
	const user = "corp#alice"
	s.putUpstream("https://u.example")
	u, _ := s.Read().Upstream("u")
	sealed, subject := []byte("sealed"), raftfsm.UserSubject(user)
	s.Must(
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}},
		&raftfsm.PutUser{Time: 1, User: raftfsm.User{ID: user, IdP: "corp", Subject: "alice"}},
		&raftfsm.PutFlow{Time: 1, Sealed: sealed, Flow: raftfsm.Flow{
			ID: "f", Kind: raftfsm.FlowConnect, User: user, Upstream: "u", UpstreamIndex: u.BindingIndex, ExpireTime: 100,
			Issuer: "https://login.example", TokenURL: "https://login.example/token", ClientID: "c",
		}},
		&raftfsm.TakeFlow{Time: 1, ID: "f", Attempt: raftfsm.Attempt{ID: "a", Node: "n1"}},
		&raftfsm.ConnectCredential{Time: s.now.UnixMilli(), Flow: "f", Attempt: "a", RefreshToken: sealed, Credential: raftfsm.Credential{
			ID: raftfsm.CredentialID("u", subject), Upstream: "u", Subject: subject, Grant: u.Grant, State: raftfsm.CredentialActive,
			Generation: 1, Sealed: map[string][]byte{"eu": sealed}, Scope: "read", RefreshHash: make([]byte, sha256.Size),
		}},
	)
}
