package gateway

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// modelUser is a simulated user. All of the user's editors present the same token.
type modelUser struct {
	name, token string
	// account is the name of the user's account at the upstream. It is empty until the user connects one.
	account           string
	isGuest, isBarred bool
	// lastReset is when the user's access, their account or the upstream's URL last changed. Calls before that time no longer oblige the
	// gateway to watch the upstream for this user.
	lastReset time.Time
	// lastModernTools is the latest tool list that any of the user's stateless (MCP 2026-07-28) clients received.
	lastModernTools []string
}

func (u *modelUser) id() string { return raftfsm.UserID("corp", u.name) }
func (u *modelUser) credentialID() string {
	return raftfsm.CredentialID("u", raftfsm.UserSubject(u.id()))
}

func (u *modelUser) setAccount(account string) {
	u.account = account
	u.lastReset = time.Now()
}

func (w *world) newUser(name string) *modelUser {
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		w.t.Fatal(err)
	}
	user := &modelUser{name: name, token: token.ExposeString()}
	w.storeUser(user)
	w.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: name, Agent: "A", User: user.id(), Hash: hash}})
	return user
}

func (w *world) storeUser(user *modelUser) {
	now := time.Now().UnixMilli()
	record := raftfsm.User{ID: user.id(), IdP: "corp", Subject: user.name, LoginTime: now, GroupsTime: now}
	if user.isGuest {
		record.Groups = []string{"guests"}
	}
	w.apply(&raftfsm.PutUser{Time: now, User: record})
}

func (w *world) mustConnect(user *modelUser) bool {
	return w.credential == userAccounts && user.account == ""
}

// connectAccount connects a new upstream account for the user. It applies the same Raft commands as a real OAuth flow, because the gateway
// must distinguish a new account from a token refresh.
func (w *world) connectAccount(user *modelUser) {
	if w.credential != userAccounts {
		return
	}
	u, _ := w.Read().Upstream("u")
	flow, now, tokens := rand.Text(), time.Now().UnixMilli(), w.nextTokens(user)
	user.setAccount(fmt.Sprint(user.name, tokens.Generation))
	w.apply(&raftfsm.PutFlow{Time: now, Sealed: []byte{1}, Flow: raftfsm.Flow{
		ID: flow, Kind: raftfsm.FlowConnect, User: user.id(), Upstream: "u", UpstreamIndex: u.BindingIndex, ExpireTime: now + 1,
	}})
	w.apply(&raftfsm.TakeFlow{Time: now, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "n"}})
	w.apply(&raftfsm.ConnectCredential{Time: now, Flow: flow, Attempt: flow, RefreshToken: tokens.RefreshToken, Credential: raftfsm.Credential{
		ID: user.credentialID(), Upstream: "u", Subject: raftfsm.UserSubject(user.id()), Grant: u.Grant, State: raftfsm.CredentialActive,
		Account: user.account, Generation: tokens.Generation, Sealed: tokens.Sealed, RefreshHash: tokens.RefreshHash,
	}})
}

func (w *world) refreshAccount(user *modelUser) {
	if user.account == "" {
		return
	}
	id, attempt, now, tokens := user.credentialID(), rand.Text(), time.Now().UnixMilli(), w.nextTokens(user)
	w.apply(&raftfsm.BeginRefresh{
		Time: now, Credential: id, Generation: tokens.Generation - 1, Attempt: attempt, Node: "n", Deadline: now + 1,
	})
	w.apply(&raftfsm.CompleteRefresh{Time: now, Credential: id, Attempt: attempt, Outcome: raftfsm.RefreshRenewed, Renewed: &tokens})
}

func (w *world) nextTokens(user *modelUser) raftfsm.Renewed {
	token := []byte(rand.Text())
	hash := sha256.Sum256(token)
	return raftfsm.Renewed{
		Generation: w.Read().NextGeneration(user.credentialID()), Sealed: map[string][]byte{"far": {1}},
		RefreshToken: token, RefreshHash: hash[:],
	}
}

func (w *world) disconnectAccount(user *modelUser) {
	if user.account != "" {
		user.setAccount("")
		w.revoke(raftfsm.RevokeCredential, user.credentialID())
	}
}

// storedAccounts provides each user's upstream credential from the cluster state. Its tokens end in "@ACCOUNT", so that the fake
// server can tell who is calling.
type storedAccounts struct{ *rig }

func (s storedAccounts) Credential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error) {
	if !u.PerUser() {
		return s.rig.Credential(ctx, u, user)
	}
	c, ok := s.Read().Credential(raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user)))
	if !ok || c.State != raftfsm.CredentialActive {
		return credential.Credential{}, credential.ErrConnect
	}
	token := crypto.SecretString(fmt.Sprintf("Bearer %s%d@%s", upstreamKey, c.Generation, c.Account))
	return credential.Credential{ID: c.ID, Generation: c.Generation, Header: []credential.Field{{Name: "Authorization", Value: token}}}, nil
}

func (s storedAccounts) LocalCredential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error) {
	return s.Credential(ctx, u, user)
}
