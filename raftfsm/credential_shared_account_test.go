package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

const (
	deskAccount = "desk:account"
	// deskLogin is the login name that the shared account of the upstream "desk" has at its authorization server.
	deskLogin = "Annabel"
)

// desk returns a command that stores the upstream "desk", whose callers all share one account. It has the same issuer and OAuth client as
// the upstream "ledger".
func desk(changes ...func(*PutUpstream)) *PutUpstream {
	c := undone()
	c.Upstream.Name, c.Upstream.SharedAccount = "desk", true
	for _, change := range changes {
		change(c)
	}
	return c
}

func mistyped(c *PutUpstream) { c.Upstream.URL = "https://typo.example" }
func unshared(c *PutUpstream) { c.Upstream.SharedAccount = false }

func revokeDesk() *Revoke {
	return &Revoke{Time: 120, Revocation: Revocation{ID: "rd", Kind: RevokeCredential, Subject: deskAccount}}
}

// consent runs a user's OAuth flow up to the callback. It returns the final command without applying it. That command stores the refresh
// token for the given subject, which is a user or the shared account.
func (r *replica) consent(user, upstream, subject, refresh string) *ConnectCredential {
	r.t.Helper()
	u, _ := r.Read().Upstream(upstream)
	flow := connectFlow(refresh, user)
	flow.Flow.Upstream, flow.Flow.UpstreamIndex, flow.Flow.Shared = upstream, u.BindingIndex, subject == SubjectAccount
	r.must(flow, take(refresh, "code"))
	id := CredentialID(upstream, subject)
	c := connect(refresh, "code", user, r.Read().NextGeneration(id), refresh)
	c.Credential.ID, c.Credential.Upstream, c.Credential.Subject, c.Credential.Account = id, upstream, subject, deskLogin
	return c
}

// shareDesk adds the upstream "desk", and has the user ann connect its shared account with the refresh token "shared".
func (r *replica) shareDesk() *replica {
	r.t.Helper()
	r.must(NewRaiseLevel(1, Level13), desk())
	r.must(r.consent(ann, "desk", SubjectAccount, "shared"))
	return r
}

// refreshOfDesk returns the commands that begin and complete a refresh of the shared account at the upstream "desk". The parameter
// generation is the credential's current version, and next is the new refresh token.
func refreshOfDesk(generation uint64, next string) (*BeginRefresh, *CompleteRefresh) {
	begun, done := begin(next), complete(next, RefreshRenewed)
	begun.Credential, begun.Generation = deskAccount, generation
	done.Credential, done.Renewed.Generation = deskAccount, generation+1
	done.Renewed.RefreshToken, done.Renewed.RefreshHash = sealed(controlKey, next), refreshHash(next)
	return begun, done
}

// These are the summaries that summaryOf returns for the shared account in its various states.
const (
	deskActive    = "active 1 refresh shared due 700 failures 0"
	deskAside     = "aside 1 refresh shared due 0 failures 0"
	deskRefreshed = "active 2 refresh next due 1700 failures 0"
	deskRevoked   = "revoked 2 due 0 failures 0"
)

func TestSharedAccountIsDisconnectedOnlyByCommandsThatTargetItOrItsUpstream(t *testing.T) {
	type steps = []Command
	begun, done := refreshOfDesk(1, "next")
	scoped := desk(func(c *PutUpstream) { c.Upstream.Scopes = []string{"more"} })
	prune := &DeleteUpstream{Name: "desk", Time: 30, AsideUntil: asideUntil}
	pruneCorp := &DeleteIdentityProvider{Name: "corp", Time: 30, AsideUntil: asideUntil}
	deleteCorp := &DeleteIdentityProvider{Name: "corp"}
	revokeAnn := &Revoke{Time: 120, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: ann}}
	for name, c := range map[string]struct {
		do          steps
		want        string
		revocations int
	}{
		"an edit":                  {steps{scoped}, deskActive, 0},
		"an edit during a refresh": {steps{begun, scoped, done}, deskRefreshed, 0},
		"a kept move":              {steps{desk(mistyped, func(c *PutUpstream) { c.KeepAccounts = true })}, deskActive, 0},
		"a mistyped URL":           {steps{desk(mistyped)}, deskAside, 0},
		"a mistyped URL, undone":   {steps{desk(mistyped), desk()}, deskActive, 0},
		"no longer shared":         {steps{desk(unshared)}, deskAside, 0},
		"shared again":             {steps{desk(unshared), desk()}, deskActive, 0},
		"a prune, undone":          {steps{prune, desk()}, deskActive, 0},
		"a namesake for each user": {steps{prune, desk(unshared)}, deskAside, 0},

		"its connector is revoked":              {steps{revokeAnn}, deskActive, 0},
		"its connector is deactivated":          {steps{annsSCIMUser(ann, true), annsSCIMUser(ann, false)}, deskActive, 0},
		"its connector leaves during a refresh": {steps{begun, revokeAnn, done}, deskRefreshed, 0},
		"its connector leaves before an undo":   {steps{desk(mistyped), revokeAnn, desk()}, deskActive, 0},
		"the provider has another issuer":       {steps{corpAt("https://typo.example")}, deskActive, 0},
		"the provider is deleted":               {steps{deleteCorp}, deskActive, 0},
		"an undo without a provider":            {steps{deleteCorp, desk(mistyped), desk()}, deskActive, 0},
		"everything is pruned, and returns":     {steps{prune, pruneCorp, desk()}, deskActive, 0},

		"revoked":              {steps{revokeDesk(), desk()}, deskRevoked, 1},
		"revoked while pruned": {steps{prune, revokeDesk(), desk()}, deskRevoked, 1},
		"deleted":              {steps{&DeleteUpstream{Name: "desk"}, desk()}, "none", 1},
		"undone too late":      {steps{desk(mistyped), &Purge{Time: asideUntil}, desk()}, "empty 2 due 0 failures 0", 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := signedIn(t).shareDesk()
			for _, command := range c.do {
				r.must(command)
				r = restored(t, snapshotOf(t, r.State))
			}
			got, revocations := summaryOf(r.Read(), deskAccount), count(r.Read().PendingTokenRevocations())
			if got != c.want || revocations != c.revocations {
				t.Errorf("the account is %q with %d tokens to revoke, want %q with %d", got, revocations, c.want, c.revocations)
			}
		})
	}
}

func TestRestoreKeepsTheCurrentSharedAccount(t *testing.T) {
	type steps = []Command
	begun, done := refreshOfDesk(1, "next")
	prune := &DeleteUpstream{Name: "desk", Time: 30, AsideUntil: asideUntil}
	for name, c := range map[string]struct {
		beforeBackup, afterBackup, afterRestore steps
		want                                    string
	}{
		"refreshed since":           {nil, steps{begun, done}, nil, deskRefreshed},
		"a refresh in flight":       {nil, steps{begun}, steps{done}, deskRefreshed},
		"mistyped since":            {nil, steps{desk(mistyped)}, nil, deskActive},
		"pruned since":              {nil, steps{prune}, nil, deskActive},
		"revoked since":             {nil, steps{revokeDesk()}, nil, deskRevoked},
		"its connector has left":    {nil, steps{&PutAccess{Time: 100, User: ann, Barred: true}}, nil, deskActive},
		"the provider was deleted":  {nil, steps{&DeleteIdentityProvider{Name: "corp"}}, nil, deskActive},
		"not shared in the backup":  {steps{desk(unshared)}, steps{desk()}, nil, deskAside},
		"not in the backup, undone": {steps{prune}, steps{desk()}, steps{desk()}, deskActive},
	} {
		t.Run(name, func(t *testing.T) {
			r := signedIn(t).shareDesk()
			r.must(c.beforeBackup...)
			archive := restored(t, snapshotOf(t, r.State))
			r.must(c.afterBackup...)
			r = restoredOver(r, archive)
			r.must(c.afterRestore...)
			if got := summaryOf(r.Read(), deskAccount); got != c.want {
				t.Errorf("the account is %q, want %q", got, c.want)
			}
			if r.Read().state(deskAccount) == CredentialActive && !wouldSendToken(r.Read(), deskAccount) {
				t.Error("the refresh token counts as possibly spent, want it trusted")
			}
		})
	}
}

func TestSharedAccountRestoredIntoANewClusterIsRefreshedOnlyIfAClusterOwnerAgrees(t *testing.T) {
	r := newCluster(t)
	r.must(NewRaiseLevel(1, Level13))
	r = restoredOver(r, signedIn(t).shareDesk())
	if wouldSendToken(r.Read(), deskAccount) {
		t.Error("the restored refresh token would be sent, although the lost cluster may have spent it")
	}
	r.must(ownersChoice(r.Read()))
	if !wouldSendToken(r.Read(), deskAccount) {
		t.Errorf("after the owner's choice the account is %q, want its refresh token to be sent", summaryOf(r.Read(), deskAccount))
	}
}

func TestSharedAccountKeepsOnlyTheIDOfTheErasedUserWhoConnectedIt(t *testing.T) {
	r := signedIn(t).shareDesk()
	archive := restored(t, snapshotOf(t, r.State))
	r.must(&PutAccess{Time: 100, User: bob, Barred: true}, &EraseUser{Time: 150, User: bob})
	if c, _ := r.Read().SharedAccount("desk"); c.Account != deskLogin {
		t.Errorf("after another user's erasure the account is named %q, want %q", c.Account, deskLogin)
	}
	r.must(&PutAccess{Time: 100, User: ann, Barred: true}, &EraseUser{Time: 150, User: ann})
	deleted := restored(t, snapshotOf(t, r.State))
	deleted.must(&DeleteUpstream{Name: "desk"})
	for when, state := range map[string]*replica{
		"erasure": r, "restore": restoredOver(r, archive), "restore of the deleted upstream": restoredOver(deleted, archive),
	} {
		if c, _ := state.Read().SharedAccount("desk"); c.ConnectedBy != ann || !c.IsUsable(200) {
			t.Errorf("after the %s the account is %+v, want it usable and connected by %s", when, c, ann)
		}
		if bytes.Contains(snapshotOf(t, state.State), []byte(deskLogin)) {
			t.Errorf("the state holds the account's name after the %s", when)
		}
	}
}

func TestSwitchingAnUpstreamToASharedAccountDisablesItsPersonalAccounts(t *testing.T) {
	r, shared := connected(t), edited(func(c *PutUpstream) { c.Upstream.SharedAccount = true })
	keeping := *shared
	keeping.KeepAccounts = true
	r.must(NewRaiseLevel(1, Level13))
	r.refuses(ErrInvalid, &keeping)
	r.must(shared)
	if c, ok := r.Read().SharedAccount("ledger"); ok || r.Read().state(annLedger) != CredentialAside {
		t.Errorf("the shared account is %+v and ann's is %s, want none, and hers aside", c, r.Read().state(annLedger))
	}
	inheriting := r.consent(ann, "ledger", SubjectAccount, "first")
	inheriting.ReusesRefreshToken = true
	r.refuses(ErrConflict, inheriting)
	r.must(undone())
	if got := r.Read().state(annLedger); got != CredentialActive {
		t.Errorf("after the switch is undone ann's account is %s, want it active", got)
	}
}

func TestAccountIsStoredAsSharedOrPersonalOnlyIfTheUserConsentedToThat(t *testing.T) {
	type steps = []Command
	own, shared := UserSubject(bob), SubjectAccount
	revokeBob := &Revoke{Time: 120, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: bob}}
	for name, c := range map[string]struct {
		upstream          *PutUpstream
		consented, stored string
		meanwhile         steps
		want              error
	}{
		"a personal consent stored as shared":     {desk(), own, shared, nil, ErrInvalid},
		"a shared consent stored as personal":     {desk(unshared), shared, own, nil, ErrInvalid},
		"a personal account at a shared upstream": {desk(), own, own, nil, ErrConflict},
		"a shared account at a per-user upstream": {desk(unshared), shared, shared, nil, ErrConflict},
		"shared since the consent":                {desk(unshared), own, shared, steps{desk()}, ErrInvalid},
		"unshared since the consent":              {desk(), shared, shared, steps{desk(unshared)}, ErrConflict},
		"revoked since the consent":               {desk(), shared, shared, steps{revokeDesk()}, ErrNotFound},
		"the connector has left since":            {desk(), shared, shared, steps{revokeBob}, ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			r := signedIn(t).shareDesk()
			r.must(c.upstream)
			connection := r.consent(bob, "desk", c.consented, "of bob")
			r.must(c.meanwhile...)
			n := &connection.Credential
			n.ID, n.Subject = CredentialID("desk", c.stored), c.stored
			n.Generation = r.Read().NextGeneration(n.ID)
			r.refuses(c.want, connection)
		})
	}
}

func TestSharedAccountRecordsWhoConnectedItLast(t *testing.T) {
	r := signedIn(t).shareDesk()
	r.must(r.consent(bob, "desk", SubjectAccount, "of bob"))
	begun, done := refreshOfDesk(2, "next")
	r.must(begun, done)
	if c, _ := r.Read().SharedAccount("desk"); c.ConnectedBy != bob || c.SameAccountSince() != 2 {
		t.Errorf("the account is %+v, want one that %s connected in generation 2", c, bob)
	}
}

func TestSharedAccountKeepsItsConsentTimeUntilItGetsANewGrant(t *testing.T) {
	const first, second = 60, 90
	refresh := func(r *replica) *replica {
		r.must(refreshOfDesk(1, "next"))
		return r
	}
	reconnect := func(r *replica) *replica {
		c := r.consent(bob, "desk", SubjectAccount, "of bob")
		c.Time = second
		r.must(c)
		return r
	}
	for name, c := range map[string]struct {
		level uint16
		do    func(*replica) *replica
		want  int64
	}{
		"a refresh": {Level, refresh, first},
		"a restart": {Level, func(r *replica) *replica { return restored(t, snapshotOf(t, refresh(r).State)) }, first},
		"an edit that is undone": {Level, func(r *replica) *replica {
			r.must(desk(mistyped), desk())
			return r
		}, first},
		"a restore into a new cluster": {Level, func(r *replica) *replica {
			fresh := newCluster(t)
			fresh.must(NewRaiseLevel(1, Level))
			return restoredOver(fresh, refresh(r))
		}, first},
		"a new consent": {Level, reconnect, second},
		"a restore from before a new consent": {Level, func(r *replica) *replica {
			archive := restored(t, snapshotOf(t, r.State))
			return restoredOver(reconnect(r), archive)
		}, second},
		"a consent that keeps the refresh token": {Level, func(r *replica) *replica {
			again := r.consent(bob, "desk", SubjectAccount, "of bob")
			again.Time = second
			again.ReusesRefreshToken = true
			again.Credential.RefreshHash = refreshHash("shared")
			r.must(again)
			return r
		}, first},
		"a consent that older nodes apply too": {FeatureAccountExpiry.Level() - 1, reconnect, 0},
	} {
		r := signedIn(t)
		r.must(NewRaiseLevel(1, c.level), desk())
		r.must(r.consent(ann, "desk", SubjectAccount, "shared"))
		if got, _ := c.do(r).Read().SharedAccount("desk"); got.ConsentTime != c.want {
			t.Errorf("after %s, ConsentTime = %d, want %d", name, got.ConsentTime, c.want)
		}
	}
}

func TestSharedAccountNeedsTheAuthorizationCodeGrant(t *testing.T) {
	signedIn(t).shareDesk().refuses(ErrInvalid, desk(func(c *PutUpstream) { c.Upstream.Grant = GrantStatic }))
}

func TestUpstreamHashIsStableAcrossReleasesWithAndWithoutASharedAccount(t *testing.T) {
	for want, c := range map[string]*PutUpstream{
		"621deecdf9c0b7906aca699e02ea4c6d96a0b1395c44789aa80494384bf3812b": desk(unshared), // Version 0.5.0 stores this digest.
		"4c96771688dc27d2a64e79b584f483332cca76f0b04c8cfa1db6606aae92fbac": desk(),
	} {
		if got := fmt.Sprintf("%x", c.Upstream.recipientDigest()); got != want {
			t.Errorf("the digest is %s, want %s: stored accounts could not return", got, want)
		}
	}
}

// Some authorization servers revoke all tokens of an account together. So the gateway delays a revocation while the token's owner has other
// credentials at that server. A shared account must not delay the revocation of a user's token, because it may stay connected for years.
func TestTokenRevocationIsDelayedOnlyByOtherAccountsOfTheSameOwner(t *testing.T) {
	for name, c := range map[string]struct {
		revoke             *Revoke
		connector, subject string
		waits              bool
	}{
		"shared for another shared":    {revokeDesk(), bob, SubjectAccount, true},
		"shared for its connector's":   {revokeDesk(), ann, UserSubject(ann), false},
		"personal for a shared":        {revokeLedger("r"), ann, SubjectAccount, false},
		"personal for the same user's": {revokeLedger("r"), ann, UserSubject(ann), true},
	} {
		t.Run(name, func(t *testing.T) {
			r := connected(t).shareDesk()
			r.must(c.revoke, desk(func(p *PutUpstream) { p.Upstream.Name, p.Upstream.SharedAccount = "books", c.subject == SubjectAccount }))
			pending := slices.Collect(r.Read().PendingTokenRevocations())[0]
			connection := r.consent(c.connector, "books", c.subject, "sibling")
			if got := r.Read().Connecting(pending, pending.HasClient, 0); got != c.waits {
				t.Errorf("during the callback, Connecting = %v, want %v", got, c.waits)
			}
			r.must(connection)
			if r.Read().Connecting(pending, pending.HasClient, 0) {
				t.Error("after the callback, Connecting = true, want false")
			}
			if id, got := r.Read().SiblingCredential(pending, pending.HasClient, 200); got != c.waits {
				t.Errorf("SiblingCredential = %q, %v, want %v", id, got, c.waits)
			}
		})
	}
}
