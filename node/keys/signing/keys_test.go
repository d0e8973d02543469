package signing

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type fixture struct {
	*Keys
	t     *testing.T
	state *statetest.State
}

// memorySealer fakes encryption by keeping the secrets in memory, so that a test can rotate the cluster's encryption key without creating
// and distributing a real one.
type memorySealer struct {
	placeholder []byte
	secrets     map[crypto.Binding]crypto.Secret
}

func (s memorySealer) Seal(secret crypto.Secret, b crypto.Binding) ([]byte, error) {
	s.secrets[b] = secret
	return s.placeholder, nil
}

func (s memorySealer) Open(_ []byte, b crypto.Binding) (crypto.Secret, error) {
	return s.secrets[b], nil
}

// forEachPurpose runs a test once for the keys that sign access tokens, and once for those that sign identity assertions. Each run begins
// in virtual time one second before the first key rotation, with the rotation task running.
func forEachPurpose(t *testing.T, test func(*testing.T, fixture)) {
	for _, p := range []Purpose{AccessTokens, Assertions} {
		t.Run(string(p), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				state := statetest.New(t, "https://gateway.example")
				placeholder, err := state.Control.Seal(crypto.SecretString("placeholder"), keyrings.SecretBinding("any", 1))
				if err != nil {
					t.Fatal(err)
				}
				control := memorySealer{placeholder, map[crypto.Binding]crypto.Secret{}}
				keys := &Keys{Purpose: p, Store: state, Control: control, Now: time.Now, IsNeeded: func(raftfsm.View) bool { return true }}
				f := fixture{keys, t, state}
				f.after(0, 0)
				time.Sleep(29*24*time.Hour - checkInterval)
				go keys.Run(t.Context())
				time.Sleep(checkInterval - time.Second)
				test(t, f)
			})
		})
	}
}

// after sleeps for d, checks how many public keys are published, and returns the id of the current signing key.
func (f fixture) after(d time.Duration, published int) string {
	f.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := len(f.Purpose.Published(f.state.Read(), time.Now())); got != published {
		f.t.Errorf("%d keys are published at %v, want %d", got, time.Now(), published)
	}
	key, err := f.Current(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return key.KeyID
}

// rotateControl simulates a rotation of the key that encrypts the signing keys, as happens when a voting node is removed from the cluster.
func (f fixture) rotateControl() {
	ring, _ := f.state.Read().Keyring(raftfsm.KeyringControl)
	next := *ring
	next.Keys = append(slices.Clone(ring.Keys), raftfsm.KeyringKey{ID: ring.Primary + 1})
	f.state.Must(&raftfsm.PutKeyring{Keyring: next})
	next.Primary++
	f.state.Must(&raftfsm.PutKeyring{Keyring: next})
	synctest.Wait()
}

func TestNextSigningKeyIsPublishedADayBeforeItIsUsed(t *testing.T) {
	forEachPurpose(t, func(t *testing.T, f fixture) {
		first := f.after(0, 1)
		if f.after(time.Second, 2) != first || f.after(24*time.Hour-time.Second, 2) != first {
			t.Error("the next key signs before it has been published for a day")
		}
		if f.after(time.Second, 2) == first {
			t.Error("the first key signs for longer than its period")
		}
		f.after(f.Purpose.overlap(f.state.Read())-time.Second, 2)
		f.after(time.Second, 1)
	})
}

func TestKeyringRotationReplacesTheCurrentAndTheNextSigningKey(t *testing.T) {
	forEachPurpose(t, func(t *testing.T, f fixture) {
		first := f.after(time.Second, 2)
		f.rotateControl()
		next := f.after(f.Purpose.urgentLeadTime(), 3)
		if next == first {
			t.Error("the exposed key still signs")
		}
		f.after(f.Purpose.overlap(f.state.Read()), 1)
		if got := f.after(leadTime, 1); got != next {
			t.Errorf("key %s signs when the exposed scheduled key is due, want %s", got, next)
		}
	})
}

func TestExposedSigningKeysAreReplacedImmediatelyAndOnlyOnce(t *testing.T) {
	forEachPurpose(t, func(t *testing.T, f fixture) {
		first := f.after(time.Second, 2)
		removal := f.state.Read().Index() + 1
		for _, want := range [][]string{{string(f.Purpose)}, nil} {
			if got, err := Withdraw(t.Context(), f.state, f.Control, time.Now(), removal); err != nil || !slices.Equal(got, want) {
				t.Errorf("Withdraw = %v, %v, want %v", got, err, want)
			}
		}
		_, hasSecret := f.state.Read().Secret(raftfsm.SigningSecret(first))
		if f.after(0, 1) == first || hasSecret {
			t.Errorf("the withdrawn key still signs, or its private part is kept (%t)", hasSecret)
		}
	})
}
