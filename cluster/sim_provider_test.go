package cluster

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rotatingProvider simulates an OAuth provider whose refresh tokens are single-use, and the leader that refreshes them. It fails the test
// if a refresh token is used twice, unless an administrator has allowed a retry in between.
type rotatingProvider struct {
	*sim
	// choices counts how often an administrator has allowed refresh tokens to be retried.
	choices int
	// A restore or recovery cancels an administrator's permission to retry refresh tokens. To detect those events, chosenFor keeps the
	// cluster's record from when the permission was last given.
	chosenFor raftfsm.Cluster
	// sent has the hash of each used refresh token, with the value that the counter `choices` had at the token's last use.
	sent map[string]int
}

const providerUpstream, providerIssuer = "ledger", "https://as.example"

func newRotatingProvider(s *sim) *rotatingProvider {
	p := &rotatingProvider{sim: s, sent: map[string]int{}}
	p.commit(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}})
	p.commit(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: providerUpstream, URL: "https://ledger.example/mcp", Grant: raftfsm.GrantAuthorizationCode, Issuer: providerIssuer, ClientID: "c",
	}})
	return p
}

func (p *rotatingProvider) commit(c raftfsm.Command) {
	p.t.Helper()
	if _, err := p.leader().Apply(testContext(p.t), c); err != nil {
		p.t.Fatalf("commit %T: %v", c, err)
	}
}

func (p *rotatingProvider) seal(secret string, generation uint64, value string) []byte {
	sealed, err := p.leader().Keys().Named(raftfsm.KeyringControl).Seal(crypto.SecretString(value), keyrings.SecretBinding(secret, generation))
	if err != nil {
		p.t.Fatal(err)
	}
	return sealed
}

func (p *rotatingProvider) issue(credential string, generation uint64) *raftfsm.Renewed {
	access, err := p.leader().Keys().SealFor(nil, crypto.SecretString("access"), crypto.CredentialBinding(credential, generation))
	if err != nil {
		p.t.Fatal(err)
	}
	token := rand.Text()
	hash := sha256.Sum256([]byte(token))
	return &raftfsm.Renewed{
		Generation: generation, Sealed: access, RefreshHash: hash[:],
		RefreshToken: p.seal(raftfsm.RefreshSecret(credential, generation), generation, token),
	}
}

func (p *rotatingProvider) connect(name string) {
	now, user := time.Now().UnixMilli(), raftfsm.UserID("corp", name)
	upstream, _ := p.leader().Read().Upstream(providerUpstream)
	p.commit(&raftfsm.PutUser{Time: now, User: raftfsm.User{ID: user, IdP: "corp", Subject: name}})
	p.commit(&raftfsm.PutFlow{Time: now, Sealed: p.seal(raftfsm.FlowSecret(name), 1, "verifier"), Flow: raftfsm.Flow{
		ID: name, Kind: raftfsm.FlowConnect, User: user, Upstream: providerUpstream, UpstreamIndex: upstream.BindingIndex,
		Issuer: providerIssuer, TokenURL: providerIssuer + "/token", ClientID: "c", Browser: [32]byte{1}, ExpireTime: now + 60_000,
	}})
	p.commit(&raftfsm.TakeFlow{Time: now, ID: name, Attempt: raftfsm.Attempt{ID: name, Node: p.leader().id}})
	id := raftfsm.CredentialID(providerUpstream, raftfsm.UserSubject(user))
	tokens := p.issue(id, 1)
	account := raftfsm.Credential{
		ID: id, Upstream: providerUpstream, Subject: raftfsm.UserSubject(user), Grant: raftfsm.GrantAuthorizationCode,
		State: raftfsm.CredentialActive, Generation: 1, Sealed: tokens.Sealed, RefreshHash: tokens.RefreshHash,
	}
	p.commit(&raftfsm.ConnectCredential{Time: now, Flow: name, Attempt: name, RefreshToken: tokens.RefreshToken, Credential: account})
	if !p.refresh(id) {
		p.t.Errorf("the new account %s cannot be refreshed", id)
	}
}

func (p *rotatingProvider) allowTrials() {
	c := p.leader().record()
	p.commit(&raftfsm.TryRefreshTokens{Time: time.Now().UnixMilli(), Incarnation: c.Incarnation, RecoveredIndex: c.RecoveredIndex})
	p.choices++
	p.chosenFor = *c
}

func (p *rotatingProvider) refreshAll() {
	for c := range raftfsm.All[raftfsm.Credential](p.leader().Read()) {
		p.refresh(c.ID)
	}
}

func (p *rotatingProvider) refresh(id string) (renewed bool) {
	leader, now := p.leader(), time.Now().UnixMilli()
	c, _ := leader.Read().Credential(id)
	end := &raftfsm.CompleteRefresh{Time: now, Credential: id, Attempt: rand.Text(), Outcome: raftfsm.RefreshUncertain}
	_, err := leader.Apply(testContext(p.t), &raftfsm.BeginRefresh{
		Time: now, Credential: id, Generation: c.Generation, Attempt: end.Attempt, Node: leader.id, Deadline: now + 60_000,
	})
	if errors.Is(err, raftfsm.ErrConflict) {
		return false
	} else if err != nil {
		p.t.Fatalf("begin to refresh %s: %v", id, err)
	}
	view := leader.Read()
	if c, _ = view.Credential(id); view.MaySendSingleUse(c) {
		record := leader.record()
		isChosen := record.Incarnation == p.chosenFor.Incarnation && record.RecoveredIndex == p.chosenFor.RecoveredIndex
		switch choices, isSpent := p.sent[string(c.RefreshHash)]; {
		case !isSpent:
			end.Outcome, end.Renewed = raftfsm.RefreshRenewed, p.issue(id, c.Generation+1)
		case choices == p.choices, !isChosen:
			p.t.Errorf("the refresh token of %s was sent twice without an owner's choice", id)
		default:
			end.Outcome = raftfsm.RefreshExpired
		}
		p.sent[string(c.RefreshHash)] = p.choices
	}
	p.commit(end)
	return end.Renewed != nil
}
