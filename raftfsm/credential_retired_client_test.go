package raftfsm

import (
	"crypto/sha256"
	"slices"
	"testing"
)

// ledgerWithClient returns a command that sets the OAuth client id and client secret of the upstream "ledger".
func ledgerWithClient(id, secret string, generation uint64) *PutUpstream {
	return edited(func(c *PutUpstream) {
		c.Upstream.ClientID, c.Upstream.ClientSecret, c.Upstream.SecretGeneration = id, sealed(controlKey, secret), generation
	})
}

// connectedWithSecret returns a state at compatibility level 12 in which ann has an account at the upstream "ledger", whose OAuth client
// has the secret "old".
func connectedWithSecret(t *testing.T) *replica {
	r := connected(t)
	r.must(&RaiseLevel{Time: 1, Level: Level12}, ledgerWithClient("client", "old", 1))
	return r
}

func pruneOfLedger() *DeleteUpstream {
	return &DeleteUpstream{Name: "ledger", Time: 30, AsideUntil: asideUntil}
}

// retiredSecretOfAnn returns the former OAuth client secret that is kept for revoking ann's token at the upstream "ledger". It returns ""
// if none is kept.
func retiredSecretOfAnn(v View) string {
	r, ok := v.RetiredClientFor(&PendingTokenRevocation{Upstream: "ledger", Issuer: issuer, ClientID: "client", RevocationURL: revokeURL})
	if !ok || len(r.Secret) == 0 {
		return ""
	}
	return string(r.Secret[6:])
}

func TestReplacedClientSecretIsKeptWhileItsTokensMayNeedRevoking(t *testing.T) {
	type steps = []Command
	prune, deletion, replaced := pruneOfLedger(), &DeleteUpstream{Name: "ledger"}, ledgerWithClient("other", "new", 2)
	revokedAtServer := &EndPendingTokenRevocation{ID: RefreshSecret(annLedger, 1)}
	for name, c := range map[string]struct {
		do   steps
		want string
	}{
		"a new secret":                  {steps{ledgerWithClient("client", "new", 2)}, ""},
		"another client":                {steps{replaced}, "old"},
		"another client, then a delete": {steps{replaced, deletion}, "old"},
		"undone with a new secret":      {steps{replaced, ledgerWithClient("client", "newer", 3)}, ""},
		"undone without the secret":     {steps{prune, undone()}, "old"},
		"set aside":                     {steps{prune, &Purge{Time: asideUntil - 1}}, "old"},
		"at the deadline":               {steps{prune, &Purge{Time: asideUntil}}, "old"},
		"revoked at the server":         {steps{deletion, revokedAtServer, &Purge{}}, ""},
		"deleted without tokens":        {steps{revokeLedger("r"), revokedAtServer, deletion}, ""},
	} {
		r := connectedWithSecret(t)
		r.must(c.do...)
		if got := retiredSecretOfAnn(restored(t, snapshotOf(t, r.State)).Read()); got != c.want {
			t.Errorf("%s: the retired secret is %q, want %q", name, got, c.want)
		}
	}
}

func TestFormerClientSecretIsReencrypted(t *testing.T) {
	r := connectedWithSecret(t)
	r.must(pruneOfLedger())
	for v := range r.Read().FixedSealedValues() {
		r.do(&Reseal{Place: v.Place, ID: v.Binding.ID, Slot: v.Slot, Old: sha256.Sum256(v.Sealed), New: sealed(controlKey, "again")})
	}
	if got := retiredSecretOfAnn(r.Read()); got != "again" {
		t.Errorf("the retired secret is %q, want the resealed one", got)
	}
}

// viewAfterRestore restores a backup and returns the resulting state. It appends ", resealed" to each former client secret that the restore
// encrypts again, so that tests can recognize those secrets.
func viewAfterRestore(t *testing.T, current, archive *replica) View {
	t.Helper()
	merged, err := Merge(current.State, archive.State, MergeOptions{Time: 200, Reseal: func(v SealedValue) (map[string][]byte, error) {
		if v.Place == SealedRetiredSecret {
			v.Sealed = slices.Concat(v.Sealed, []byte(", resealed"))
		}
		return sameValue(v)
	}})
	if err != nil {
		t.Fatal(err)
	}
	return merged.view
}

func clusterWithoutResources(t *testing.T) *replica {
	r, bootstrap := newReplica(t), founding()
	bootstrap.Cluster.ID = "c2"
	r.must(bootstrap, &RaiseLevel{Time: 1, Level: Level12})
	return r
}

func TestRestoreKeepsTheClientSecretsNeededToRevokeTokens(t *testing.T) {
	live, pruned := connectedWithSecret(t), connectedWithSecret(t)
	pruned.must(pruneOfLedger())
	for name, c := range map[string]struct {
		current, archive *replica
		want             string
	}{
		"the restore changes nothing":      {live, live, ""},
		"the restore removes the upstream": {live, signedIn(t), "old"},
		"the restore undoes a prune":       {pruned, live, ""},
		"retired after the backup":         {pruned, signedIn(t), "old"},
		"retired only in the archive":      {clusterWithoutResources(t), pruned, "old, resealed"},
	} {
		if got := retiredSecretOfAnn(viewAfterRestore(t, c.current, c.archive)); got != c.want {
			t.Errorf("%s: the retired secret is %q, want %q", name, got, c.want)
		}
	}
}

func TestCredentialStaysRevokedAfterItsUpstreamIsPruned(t *testing.T) {
	pruned := func(then ...Command) *replica {
		r := connectedWithSecret(t)
		r.must(revokeLedger("r"), pruneOfLedger())
		r.must(then...)
		return r
	}
	const revoked = "revoked 2 due 0 failures 0"
	for name, c := range map[string]struct {
		view View
		want string
	}{
		"undone":                      {pruned(undone()).Read(), revoked},
		"revoked again":               {pruned(revokeLedger("again")).Read(), "revoked 3 due 0 failures 0"},
		"an older backup":             {viewAfterRestore(t, pruned(), signedIn(t)), revoked},
		"restored into a new cluster": {viewAfterRestore(t, clusterWithoutResources(t), pruned()), "revoked 3 due 0 failures 0"},
		"deleted":                     {pruned(&DeleteUpstream{Name: "ledger"}).Read(), "none"},
	} {
		if got := summaryOf(c.view, annLedger); got != c.want {
			t.Errorf("%s: the credential is %q, want %q", name, got, c.want)
		}
	}
}

func TestUpstreamPrunedDuringAnUpgradeLeavesNoClientSecretOrRevokedCredential(t *testing.T) {
	r := connected(t)
	r.must(ledgerWithClient("client", "old", 1), revokeLedger("r"), pruneOfLedger())
	if clients, got := Count[RetiredClient](r.Read()), summaryOf(r.Read(), annLedger); clients != 0 || got != "none" {
		t.Errorf("%d clients are retired and the credential is %q, want none of either", clients, got)
	}
}
