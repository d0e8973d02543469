package refresh

import (
	"context"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	upstreamName = "crm"
	user         = "corp#ann"
)

// credentialID is the id of the test user's credential. It spells out the result of raftfsm.CredentialID, so that it can be a constant.
const credentialID = upstreamName + ":user/" + user

// replica applies commands directly to the real state machine, without running Raft.
type replica struct {
	*storetest.Store
	t testing.TB
}

func newReplica(t testing.TB) *replica {
	t.Helper()
	return &replica{Store: storetest.New(t), t: t}
}

func (r *replica) do(c raftfsm.Command) error {
	_, err := r.Apply(context.Background(), c)
	return err
}

func (r *replica) must(cs ...raftfsm.Command) {
	r.t.Helper()
	for _, c := range cs {
		if err := r.do(c); err != nil {
			r.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// connect applies the commands with which the test user connects an account, given its encrypted refresh token and that token's hash.
func (r *replica) connect(flow string, sealed, hash []byte) error {
	r.t.Helper()
	return r.connectAs(user, flow, sealed, hash)
}

func (r *replica) connectAs(user, flow string, sealed, hash []byte) error {
	r.t.Helper()
	u, ok := r.Read().Upstream(upstreamName)
	if !ok {
		r.t.Fatal("the upstream is not in the state")
	}
	if idp, name, _ := strings.Cut(user, "#"); !known(r.Read().User(user)) {
		r.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: idp}}, &raftfsm.PutUser{
			User: raftfsm.User{ID: user, IdP: idp, Subject: name},
		})
	}
	r.must(&raftfsm.PutFlow{Time: 2, Sealed: []byte("verifier"), Flow: raftfsm.Flow{
		ID: flow, Kind: raftfsm.FlowConnect, User: user, Upstream: upstreamName, UpstreamIndex: u.BindingIndex, Issuer: "https://as.example",
		TokenURL: "https://as.example/token", RevocationURL: "https://as.example/revoke", ClientID: "sallyport", ExpireTime: 1 << 50,
		Shared: u.SharedAccount,
	}}, &raftfsm.TakeFlow{Time: 3, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "a"}})
	subject := u.SubjectFor(user)
	id := raftfsm.CredentialID(upstreamName, subject)
	return r.do(&raftfsm.ConnectCredential{Time: 4, Flow: flow, Attempt: flow, RefreshToken: sealed, Credential: raftfsm.Credential{
		ID: id, Upstream: upstreamName, Subject: subject, Grant: raftfsm.GrantAuthorizationCode, State: raftfsm.CredentialActive,
		Generation: r.Read().NextGeneration(id),
		Sealed:     map[string][]byte{"eu": sealedUnder(euKey, "access")}, RefreshHash: hash, RefreshTime: 1, Scope: "read",
	}})
}

func known[T any](_ T, ok bool) bool { return ok }

const (
	controlKey uint32 = iota + 1
	euKey
	usKey
)

// sealedUnder returns a fake ciphertext: a header that names the given key (see raftfsm/cluster_sealed.go), and the unencrypted value.
func sealedUnder(key uint32, value string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{1, 1}, key), value...)
}
