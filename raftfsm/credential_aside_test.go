package raftfsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// asideUntil is the deadline for undoing a configuration edit in these tests. Until then, the accounts that the edit disconnected are set
// aside, which means that they are stored but not used.
const asideUntil = 5000

// edited returns a command that stores the upstream "ledger", as modified by the function change. Accounts that the edit disconnects remain
// recoverable until the time asideUntil.
func edited(change func(*PutUpstream)) *PutUpstream {
	c := ledger()
	c.AsideUntil = asideUntil
	change(c)
	return c
}

func ledgerAt(url string) *PutUpstream {
	return edited(func(c *PutUpstream) { c.Upstream.URL = url })
}

func undone() *PutUpstream { return edited(func(*PutUpstream) {}) }

func corpAt(issuer string) *PutIdentityProvider {
	return &PutIdentityProvider{Time: 30, Provider: IdentityProvider{Name: "corp", Issuer: issuer}, AsideUntil: asideUntil}
}

func annSignsIn(at *PutIdentityProvider) []Command {
	flow := loginFlow("again", "corp")
	flow.Flow.Issuer = at.Provider.Issuer
	return []Command{flow, take("again", "code"), session("again", 7, "again", "code")}
}

func TestAccountsDisabledByAConfigEditAreRestoredWhenItIsUndone(t *testing.T) {
	const (
		active  = "active 1 refresh first due 700 failures 0"
		aside   = "aside 1 refresh first due 0 failures 0"
		empty   = "empty 2 due 0 failures 0"
		revoked = "revoked 2 due 0 failures 0"
	)
	type steps = []Command
	typo, otherIssuer, ownIssuer := ledgerAt("https://ledger.example/mcp/"), corpAt("https://corp.example/"), corpAt("https://corp.example")
	otherCA := edited(func(c *PutUpstream) { c.Upstream.CACert, c.Rebind = []byte("ca"), true })
	prune := &DeleteUpstream{Name: "ledger", Time: 30, AsideUntil: asideUntil}
	pruneCorp := &DeleteIdentityProvider{Name: "corp", Time: 30, AsideUntil: asideUntil}
	later := edited(func(c *PutUpstream) { c.Upstream.URL, c.AsideUntil = "https://third.example", 9000 })
	late := edited(func(c *PutUpstream) { c.Time = asideUntil })
	revokeAnn := &Revoke{Time: 120, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: ann}}
	recreateAnn := &PutUser{User: userOf("corp", "ann")}
	kept := edited(func(c *PutUpstream) { c.Upstream.URL, c.KeepAccounts = "https://new.example", true })
	keptIssuer := corpAt("https://new.example")
	keptIssuer.KeepAccounts = true
	back, namesake := annSignsIn(ownIssuer), annSignsIn(otherIssuer)
	for name, c := range map[string]struct {
		do          steps
		want        string
		revocations int
	}{
		"a mistyped URL":             {steps{typo}, aside, 0},
		"a mistyped URL, undone":     {steps{typo, undone()}, active, 0},
		"another CA":                 {steps{otherCA}, aside, 0},
		"another CA, undone":         {steps{otherCA, edited(func(c *PutUpstream) { c.Rebind = true })}, active, 0},
		"two edits, undone":          {steps{typo, later, undone()}, active, 0},
		"one of two edits undone":    {steps{typo, later, typo}, aside, 0},
		"a prune":                    {steps{prune}, aside, 0},
		"a prune, undone":            {steps{prune, undone()}, active, 0},
		"a namesake of a pruned one": {steps{prune, typo}, aside, 0},
		"an edit by an older leader": {steps{moved()}, empty, 1},
		"a kept move":                {steps{kept}, active, 0},
		"a kept move after a typo":   {steps{typo, kept}, aside, 0},

		"before the deadline":           {steps{typo, &Purge{Time: asideUntil - 1}}, aside, 0},
		"at the first edit's deadline":  {steps{typo, later, &Purge{Time: asideUntil}}, empty, 1},
		"at the deadline of a prune":    {steps{prune, &Purge{Time: asideUntil}}, "none", 1},
		"undone too late":               {steps{typo, late}, aside, 0},
		"delete":                        {steps{typo, &DeleteUpstream{Name: "ledger"}}, "none", 1},
		"delete of a pruned upstream":   {steps{prune, &DeleteUpstream{Name: "ledger"}}, "none", 1},
		"delete of the provider":        {steps{typo, &DeleteIdentityProvider{Name: "corp"}}, empty, 1},
		"delete of a pruned provider":   {steps{pruneCorp, &DeleteIdentityProvider{Name: "corp"}}, empty, 1},
		"disconnected meanwhile":        {steps{typo, revokeLedger("r"), undone()}, revoked, 1},
		"disconnected while pruned":     {steps{prune, revokeLedger("r"), undone()}, "none", 1},
		"user revoked meanwhile":        {steps{typo, revokeAnn, undone()}, revoked, 1},
		"user revoked without provider": {slices.Concat(steps{pruneCorp, revokeAnn, ownIssuer}, back), revoked, 1},
		"during a refresh":              {steps{begin("a1"), typo, undone()}, empty, 1},

		"another issuer":                     {steps{otherIssuer}, aside, 0},
		"the same subject at another issuer": {slices.Concat(steps{otherIssuer}, namesake, steps{typo, undone()}), aside, 0},
		"the issuer undone":                  {slices.Concat(steps{otherIssuer}, namesake, steps{ownIssuer}), aside, 0},
		"the issuer undone, and a sign-in":   {slices.Concat(steps{otherIssuer, ownIssuer}, back), active, 0},
		"a pruned provider undone":           {slices.Concat(steps{pruneCorp, ownIssuer}, back), active, 0},
		"a user who has not signed in":       {steps{typo, otherIssuer, ownIssuer, recreateAnn, undone()}, aside, 0},
		"a sign-in before the URL is undone": {slices.Concat(steps{typo, otherIssuer, ownIssuer}, back, steps{undone()}), active, 0},
		"a sign-in at a mistyped URL":        {slices.Concat(steps{otherIssuer, typo, ownIssuer}, back), aside, 0},
		"a kept issuer":                      {steps{keptIssuer}, active, 0},
		"a kept issuer, then a sign-in":      {slices.Concat(steps{otherIssuer, ownIssuer, keptIssuer}, annSignsIn(keptIssuer)), active, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := connected(t)
			for _, command := range c.do {
				r.must(command)
				r = restored(t, snapshotOf(t, r.State))
			}
			got, revocations := summaryOf(r.Read(), annLedger), count(r.Read().PendingTokenRevocations())
			if got != c.want || revocations != c.revocations {
				t.Errorf("the account is %q with %d tokens to revoke, want %q with %d", got, revocations, c.want, c.revocations)
			}
		})
	}
}

func TestAccountDisabledByAConfigEditIsNotRefreshed(t *testing.T) {
	r := connected(t)
	r.must(ledgerAt("https://typo.example"))
	r.refuses(ErrConflict, begin("a1"))
	r.refuses(ErrConflict, &RequestRefresh{Time: 100, Credential: annLedger, Generation: 1})
	r.must(undone(), begin("a1"), complete("a1", RefreshRenewed))
}

func TestUndoingAnUpstreamEditStaggersTheRefreshesOfItsAccounts(t *testing.T) {
	r := connected(t)
	r.must(connectInNewFlow("bob", bob, 1, "of bob")...)
	r.must(ledgerAt("https://typo.example"), edited(func(c *PutUpstream) { c.Time = 1000 }))
	var due []int64
	for c := range r.Read().CredentialsDue(asideUntil) {
		due = append(due, c.RefreshTime)
	}
	if want := []int64{1000 + refreshSpacing, 1000 + 2*refreshSpacing}; !slices.Equal(due, want) {
		t.Errorf("the accounts are due at %v, want %v", due, want)
	}
}

func TestReconnectingReplacesAnAccountThatAConfigEditDisabled(t *testing.T) {
	for client, wantRevocations := range map[string]int{"client": 0, "another client": 1} {
		r := connected(t)
		r.must(ledgerAt("https://new.example"))
		flow := connectFlow("again", ann)
		flow.Flow.UpstreamIndex, flow.Flow.ClientID = r.Read().Index(), client
		inheriting := connect("again", "code", ann, 3, "first")
		inheriting.ReusesRefreshToken, inheriting.Credential.Repeatable = true, true
		r.must(flow, take("again", "code"))
		r.refuses(ErrConflict, inheriting)
		r.must(connect("again", "code", ann, 3, "second"))
		got, revocations := summaryOf(r.Read(), annLedger), count(r.Read().PendingTokenRevocations())
		if want := "active 3 refresh second due 700 failures 0"; got != want || revocations != wantRevocations {
			t.Errorf("%s: the account is %q with %d tokens to revoke, want %q with %d", client, got, revocations, want, wantRevocations)
		}
	}
}

// An upstream is renamed, and the user connects an account again. Some authorization servers then issue the same refresh token as before,
// so the old and the new account have the same token.
func TestPurgingAnOldAccountDoesNotRevokeARefreshTokenThatANewAccountUses(t *testing.T) {
	r := connected(t)
	r.must(&DeleteUpstream{Name: "ledger", Time: 30, AsideUntil: asideUntil}, edited(func(c *PutUpstream) { c.Upstream.Name = "books" }))
	flow, again := connectFlow("again", ann), connect("again", "code", ann, 1, "first")
	flow.Flow.Upstream, flow.Flow.UpstreamIndex = "books", r.Read().Index()
	again.Credential.ID, again.Credential.Upstream = CredentialID("books", UserSubject(ann)), "books"
	r.must(flow, take("again", "code"), again, &Purge{Time: asideUntil})
	got, revocations := summaryOf(r.Read(), again.Credential.ID), count(r.Read().PendingTokenRevocations())
	if want := "active 1 refresh first due 700 failures 0"; got != want || revocations != 0 {
		t.Errorf("the new account is %q with %d tokens to revoke, want %q with none", got, revocations, want)
	}
}

func TestKeepAccountsOptionIsRefusedForEditsOtherThanAnAddressChange(t *testing.T) {
	keeping := func(change func(*Upstream)) *PutUpstream {
		return edited(func(c *PutUpstream) {
			c.KeepAccounts = true
			change(&c.Upstream)
		})
	}
	runAttempts(t, connected, []attempt{
		{"another authorization server", nil, keeping(func(u *Upstream) { u.Issuer = "https://other.example" }), ErrInvalid},
		{"another client", nil, keeping(func(u *Upstream) { u.ClientID = "other" }), ErrInvalid},
		{"a new upstream", nil, keeping(func(u *Upstream) { u.Name = "books" }), ErrInvalid},
		{"a new provider", nil, &PutIdentityProvider{Provider: IdentityProvider{Name: "new"}, KeepAccounts: true}, ErrInvalid},
		{
			"another user claim", nil,
			&PutIdentityProvider{Provider: IdentityProvider{Name: "corp", UserClaim: "email"}, KeepAccounts: true}, ErrInvalid,
		},
	})
}

func TestHashThatBindsAccountsToAnUpstreamIsStableAcrossReleases(t *testing.T) {
	u := ledger().Upstream
	u.EachUser, u.Headers, u.TokenParams, u.CACert = true, []string{"X-Key"}, map[string]string{"b": "2", "a": "1"}, []byte("ca")
	const want = "fe4a4167f33398a74786782784ee058ed3bffd5d2dec341631247f419aac2689"
	if got := fmt.Sprintf("%x", u.recipientDigest()); got != want {
		t.Errorf("the digest is %s, want %s: stored accounts could not return", got, want)
	}
}

func TestUpstreamHashCoversExactlyTheFieldsWhoseChangeDisconnectsAccounts(t *testing.T) {
	base := Upstream{EachUser: true}
	for field := range reflect.TypeFor[Upstream]().Fields() {
		changed := base
		switch value := reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index); value.Kind() {
		case reflect.String:
			value.SetString("x")
		case reflect.Bool:
			value.SetBool(!value.Bool())
		case reflect.Slice:
			value.Set(reflect.MakeSlice(field.Type, 1, 1))
		case reflect.Map:
			value.Set(reflect.MakeMap(field.Type))
			value.SetMapIndex(reflect.Zero(field.Type.Key()), reflect.Zero(field.Type.Elem()))
		}
		if got, want := changed.HasSameRecipient(&base), changed.sameBinding(&base) && field.Name != "CACert"; got != want {
			t.Errorf("after a change of %s, HasSameRecipient = %v, want %v", field.Name, got, want)
		}
	}
}

// restoredOver treats the replica archive as a backup, restores it into the state of r, and returns the result as a new replica.
func restoredOver(r, archive *replica) *replica {
	r.t.Helper()
	snapshot, err := Merge(r.State, archive.State, MergeOptions{Time: 200, KeepTokens: true, Reseal: sameValue})
	if err != nil {
		r.t.Fatal(err)
	}
	return restored(r.t, written(r.t, snapshot))
}

func TestRestoreKeepsAccountsDisabledWhileTheirUpstreamIsChangedOrMissing(t *testing.T) {
	r := connected(t)
	want := summaryOf(r.Read(), annLedger)
	right := restored(t, snapshotOf(t, r.State))
	r.must(ledgerAt("https://typo.example"))
	if got := summaryOf(restoredOver(r, right).Read(), annLedger); got != want {
		t.Errorf("after a restore has undone the edit, the account is %q, want %q", got, want)
	}
	for name, after := range map[string]*replica{
		"another URL": restoredOver(restoredOver(r, right), r), "no upstream": restoredOver(right, signedIn(t)),
		"a new cluster": restoredOver(newCluster(t), r),
	} {
		if got := after.Read().state(annLedger); got != CredentialAside {
			t.Errorf("%s: the account is %s, want it aside", name, got)
		}
		after.must(undone())
		if got := summaryOf(after.Read(), annLedger); got != want {
			t.Errorf("%s: after the upstream is back, the account is %q, want %q", name, got, want)
		}
	}
}

func TestRestoringABackupWithAnOlderIssuerURLDoesNotUnblockAUser(t *testing.T) {
	r := connected(t)
	archive, move := restored(t, snapshotOf(t, r.State)), corpAt("https://new.example")
	move.KeepAccounts = true
	r.must(move)
	if n := count(r.Read().Sessions()); n != 0 {
		t.Errorf("%d sessions outlived the move, want none", n)
	}
	r.must(corpAt("https://new.example"), &PutAccess{Time: 100, User: ann, Barred: true})
	if u, _ := restoredOver(r, archive).Read().User(ann); !u.Disabled {
		t.Errorf("the leaver is %+v after the restore, want her disabled", u)
	}
}

func TestRefreshInterruptedByARestoreLosesTheAccountUnlessItsTokenIsReusable(t *testing.T) {
	for isRepeatable, want := range map[bool]CredentialState{true: CredentialActive, false: CredentialEmpty} {
		r, archive := connected(t), signedIn(t)
		archive.must(ledgerAt("https://former.example"))
		inFlight := begin("a2")
		inFlight.Generation = 2
		r.must(begin("a1"), renewed(func(n *Renewed) { n.Repeatable = isRepeatable }), inFlight)
		r = restoredOver(r, archive)
		r.must(undone())
		if c, _ := r.Read().Credential(annLedger); c.State != want || c.Attempt != nil || wouldSendToken(r.Read(), annLedger) {
			t.Errorf("repeatable: %v: got %q, want it %s, idle and not sent as single-use", isRepeatable, summaryOf(r.Read(), annLedger), want)
		}
	}
}
