package access

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type countingHolder struct {
	user   string
	checks atomic.Int32
}

func (h *countingHolder) CheckAccess(time.Duration) (time.Time, error) {
	h.checks.Add(1)
	return time.Time{}, nil
}

func (h *countingHolder) MayBeAffectedBy(s raftfsm.Subject) bool { return s.ID == h.user }

// wideHolder wraps a caller and hides its method MayBeAffectedBy, so that every revocation triggers a new check of its access.
type wideHolder struct{ Holder }

type freshNode struct{ push func(raftfsm.Revocation) }

func (*freshNode) Within(time.Duration) (time.Duration, error) { return 0, nil }

func (n *freshNode) Added(f func(raftfsm.Revocation)) (stop func()) {
	n.push = f
	return func() {}
}

// refuseLeaver simulates a user who has left the company: the user "corp#leaver" signs in, and the identity provider then
// refuses to refresh the sign-in.
func refuseLeaver(apply func(raftfsm.Command)) {
	const user, signIn = "corp#leaver", "@corp:user/corp#leaver"
	flow := raftfsm.Flow{ID: "f", Kind: raftfsm.FlowLogin, IdP: "corp", Issuer: "https://idp.example", ClientID: "c", ExpireTime: 9}
	apply(&raftfsm.PutFlow{Flow: flow, Sealed: []byte("verifier")})
	apply(&raftfsm.TakeFlow{ID: "f", Attempt: raftfsm.Attempt{ID: "code", Node: "n"}})
	apply(&raftfsm.PutSession{
		Flow: "f", Attempt: "code", User: raftfsm.User{ID: user, IdP: "corp", Subject: "leaver"},
		Session: raftfsm.Session{ID: "s", Hash: [32]byte{1}, User: user, IdleTime: 9, ExpireTime: 9},
		Identity: &raftfsm.Credential{
			ID: signIn, Upstream: "@corp", Subject: "user/" + user, State: raftfsm.CredentialActive, Generation: 1, RefreshHash: make([]byte, 32),
		},
		IdentityTokens: []byte("tokens"), RefreshToken: []byte("refresh token"),
	})
	apply(&raftfsm.BeginRefresh{Credential: signIn, Generation: 1, Attempt: "check", Node: "n", Deadline: 9})
	apply(&raftfsm.CompleteRefresh{Time: 1, Credential: signIn, Attempt: "check", Outcome: raftfsm.RefreshExpired, Refused: true})
}

func TestRevocationRechecksOnlyTheOpenRequestsThatItMayAffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, err := raftfsm.New()
		if err != nil {
			t.Fatal(err)
		}
		apply := func(c raftfsm.Command) {
			data, _ := raftfsm.Encode(c, raftfsm.RequestID{})
			if result, err := state.Apply(state.Applied()+1, data); err != nil || result.Err != nil {
				t.Fatalf("apply %T: %v, %v", c, err, result.Err)
			}
		}
		apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://idp.example", ClientID: "c"}})
		apply(&raftfsm.SetCluster{Cluster: raftfsm.Cluster{ID: "c"}, Node: raftfsm.Node{ID: "n", Role: raftfsm.RoleVoter, Level: raftfsm.Level}})
		apply(&raftfsm.RaiseLevel{Level: raftfsm.Level})
		apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alias", IdP: "corp", Subject: "alias", Sub: "leaver"}})
		node := new(freshNode)
		monitor := NewMonitor(state, node)
		leaver, colleague, admin := &countingHolder{user: "corp#leaver"}, &countingHolder{user: "corp#colleague"}, new(countingHolder)
		monitor.Guard(t.Context(), leaver, Terms{})
		monitor.Guard(t.Context(), colleague, Terms{Credentials: CredentialUse{Grant: "crm:gateway"}})
		monitor.Guard(t.Context(), wideHolder{admin}, Terms{})
		go monitor.Run(t.Context(), node)

		revocation := raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: leaver.user}
		for _, step := range []struct {
			name   string
			change func()
			want   [3]int32
		}{
			{"start", func() {}, [3]int32{1, 1, 1}},
			{"pushed revocation", func() { node.push(revocation) }, [3]int32{1, 0, 1}},
			{"committed revocation", func() { apply(&raftfsm.Revoke{Revocation: revocation}) }, [3]int32{1, 0, 1}},
			{"alias", func() { node.push(raftfsm.Revocation{Kind: raftfsm.RevokeUser, Subject: "corp#alias"}) }, [3]int32{1, 0, 1}},
			{"credential", func() { node.push(raftfsm.Revocation{Kind: raftfsm.RevokeCredential, Subject: "crm:gateway"}) }, [3]int32{0, 1, 1}},
			{"refusal", func() { refuseLeaver(apply) }, [3]int32{1, 0, 1}},
			{"new agent", func() { apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}) }, [3]int32{1, 1, 1}},
			{"time", func() { time.Sleep(fullSweepInterval) }, [3]int32{1, 1, 1}},
		} {
			step.change()
			time.Sleep(time.Second)
			if got := [3]int32{leaver.checks.Swap(0), colleague.checks.Swap(0), admin.checks.Swap(0)}; got != step.want {
				t.Errorf("%s: the leaver, the colleague and the admin were evaluated %v times, want %v", step.name, got, step.want)
			}
		}
	})
}
