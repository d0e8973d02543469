package restore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// keyed is the state of a single-voter cluster, with its decrypted keyrings.
type keyed struct {
	t     *testing.T
	state *raftfsm.State
	open  map[string]*crypto.Keyring
	held  *keyrings.Held
}

func newKeyed(t *testing.T, cluster string) *keyed {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	key, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	records, open, err := keyrings.First("v1", "eu", key.Public())
	if err != nil {
		t.Fatal(err)
	}
	k := &keyed{t: t, state: state, open: open, held: keyrings.New(state, "v1", "eu", key)}
	k.apply(&raftfsm.SetCluster{
		Cluster: raftfsm.Cluster{ID: cluster}, Keyrings: records,
		Node: raftfsm.Node{
			ID: "v1", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "v1:7443", WrapKey: key.Public(), KeyHash: sha256.Sum256(nil),
		},
	})
	return k
}

func (k *keyed) apply(cs ...raftfsm.Command) {
	k.t.Helper()
	for _, c := range cs {
		data, err := raftfsm.Encode(c, raftfsm.RequestID{})
		if err != nil {
			k.t.Fatal(err)
		}
		res, err := k.state.Apply(k.state.Applied()+1, data)
		if err = errors.Join(err, res.Err); err != nil {
			k.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// secret returns the encrypted value for a Secret record. The plaintext is the record's ID, so that tests can verify it after decryption.
func (k *keyed) secret(id string, generation uint64) []byte {
	k.t.Helper()
	sealed, err := k.open[raftfsm.KeyringControl].Seal(crypto.SecretString(id), keyrings.SecretBinding(id, generation))
	if err != nil {
		k.t.Fatal(err)
	}
	return sealed
}

const connectedID = "ledger:user/corp#ann"

func hashKeyBinding() crypto.Binding {
	return crypto.Binding{Kind: raftfsm.HashKeyKind, ID: "r", Generation: 1}
}

// people stores sample encrypted values: a user's OAuth tokens, two client secrets and the hash key of a redaction rule.
func (k *keyed) people() {
	k.t.Helper()
	access, err := k.open[raftfsm.KeyringData("eu")].Seal(crypto.SecretString("access"), crypto.CredentialBinding(connectedID, 1))
	if err != nil {
		k.t.Fatal(err)
	}
	hashKey, err := k.open[raftfsm.KeyringSession].Seal(crypto.SecretString("key"), hashKeyBinding())
	if err != nil {
		k.t.Fatal(err)
	}
	hash := sha256.Sum256([]byte("refresh"))
	k.apply(
		&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Action: raftfsm.RedactionHash, HashKey: hashKey}},
		&raftfsm.PutIdentityProvider{
			Provider: raftfsm.IdentityProvider{Name: "corp", SecretGeneration: 1}, Secret: k.secret(raftfsm.IdentityProviderSecret("corp"), 1),
		},
		&raftfsm.PutRegistration{
			Registration: raftfsm.Registration{Issuer: "https://as.example", ClientID: "c", SecretGeneration: 1},
			Secret:       k.secret(raftfsm.RegistrationSecret("https://as.example"), 1),
		},
		&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "ledger", Grant: raftfsm.GrantAuthorizationCode}},
	)
	u, _ := k.state.Read().Upstream("ledger")
	k.apply(
		&raftfsm.PutFlow{Flow: raftfsm.Flow{
			ID: "f", Kind: raftfsm.FlowConnect, User: "corp#ann", Upstream: "ledger", UpstreamIndex: u.BindingIndex,
			RevocationURL: "https://as.example/revoke", ExpireTime: 10,
		}, Sealed: k.secret(raftfsm.FlowSecret("f"), 1)},
		&raftfsm.TakeFlow{ID: "f", Attempt: raftfsm.Attempt{ID: "code", Node: "v1"}},
		&raftfsm.ConnectCredential{Flow: "f", Attempt: "code", RefreshToken: k.secret(raftfsm.RefreshSecret(connectedID, 1),
			1), Credential: raftfsm.Credential{
			ID: connectedID, Upstream: "ledger", Subject: raftfsm.UserSubject("corp#ann"), State: raftfsm.CredentialActive, Generation: 1,
			Sealed: map[string][]byte{"eu": access}, RefreshHash: hash[:], RefreshTime: 5,
		}},
	)
}

// restore restores an archive and returns the resulting state.
func (k *keyed) restore(archive *keyed, again *Resealer, keepTokens bool) raftfsm.View {
	k.t.Helper()
	s, err := raftfsm.Merge(k.state, archive.state, raftfsm.MergeOptions{KeepTokens: keepTokens, Time: 100, Reseal: again.Reseal})
	if err != nil {
		k.t.Fatal(err)
	}
	var b bytes.Buffer
	if err := s.Write(&b); err != nil {
		k.t.Fatal(err)
	}
	if err := k.state.Restore(&b); err != nil {
		k.t.Fatal(err)
	}
	return k.state.Read()
}

// Restoring another cluster's archive must re-encrypt its secrets, so that this cluster can decrypt them with its own keys.
func TestRestoreReencryptsTheArchivesSecretsWithTheClustersKeys(t *testing.T) {
	here, there := newKeyed(t, "here"), newKeyed(t, "there")
	there.people()
	here.people()
	here.apply(
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: connectedID}},
		&raftfsm.Purge{RecordedBefore: 1},
	)
	here.apply(&raftfsm.DeleteUpstream{Name: "ledger"})
	again := &Resealer{keys: there.open, held: here.held}
	v := here.restore(there, again, false)
	if len(again.Lost) > 0 {
		t.Fatalf("the restore lost %v, want nothing lost", again.Lost)
	}
	want := map[string]bool{
		raftfsm.IdentityProviderSecret("corp"): true, raftfsm.RegistrationSecret("https://as.example"): true,
		raftfsm.RefreshSecret(connectedID, 1): true,
	}
	for s := range v.Secrets() {
		secret, err := here.held.Named(raftfsm.KeyringControl).Open(s.Sealed, keyrings.SecretBinding(s.ID, s.Generation))
		if err != nil || secret.ExposeString() != s.ID || !want[s.ID] {
			t.Errorf("secret %s opens as %q, %v, want its id", s.ID, secret.ExposeString(), err)
		}
		delete(want, s.ID)
	}
	if len(want) > 0 {
		t.Errorf("secrets missing after the restore: %v", want)
	}
	r, _ := v.Redaction("r")
	if key, err := here.held.Named(raftfsm.KeyringSession).Open(r.HashKey, hashKeyBinding()); err != nil || key.ExposeString() != "key" {
		t.Errorf("the key of a redaction opens as %q, %v, want \"key\"", key.ExposeString(), err)
	}
	c, _ := v.Credential(connectedID)
	access, err := here.held.OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
	if err != nil || access.ExposeString() != "access" || c.State != raftfsm.CredentialUncertain || len(c.RefreshHash) > 0 {
		t.Errorf("credential %+v opens as %q, %v, want it uncertain, without a refresh hash and with its access token",
			c, access.ExposeString(), err)
	}
}

func TestRestoreReportsAndSkipsASecretThatCannotBeDecrypted(t *testing.T) {
	here, there := newKeyed(t, "here"), newKeyed(t, "there")
	there.people()
	id := raftfsm.RegistrationSecret("https://as.example")
	s, _ := there.state.Read().Secret(id)
	damaged := bytes.Clone(s.Sealed)
	damaged[len(damaged)-1] ^= 1
	there.apply(&raftfsm.Reseal{Place: raftfsm.SealedSecret, ID: id, Generation: 1, Old: sha256.Sum256(s.Sealed), New: damaged})
	again := &Resealer{keys: there.open, held: here.held}
	v := here.restore(there, again, false)
	if _, ok := v.Registration("https://as.example"); ok || len(again.Lost) != 1 {
		t.Errorf("registration kept = %v, lost = %q; want it dropped and reported as the only loss", ok, again.Lost)
	}
	if _, ok := v.Secret(raftfsm.IdentityProviderSecret("corp")); !ok {
		t.Error("an intact secret was dropped together with the corrupt one")
	}
	if _, err := (&Resealer{held: here.held}).Reseal(raftfsm.SealedValue{Keyring: raftfsm.KeyringControl, Sealed: s.Sealed}); err == nil {
		t.Error("resealing succeeded without the archive's keyring")
	}
}
