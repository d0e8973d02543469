package nodekey

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/keys/kms"
)

const oldARN, newARN = "arn:aws:kms:eu-west-2:111122223333:key/old", "arn:aws:kms:eu-west-2:111122223333:key/new"

// startAWS starts a fake AWS KMS whose ciphertext is the key's ARN followed by the plaintext. Tests store an ARN in target to choose the
// key that the alias "alias/k" points to.
func startAWS(t *testing.T) (url string, target *atomic.Pointer[string]) {
	target = new(atomic.Pointer[string])
	target.Store(new(oldARN))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m struct {
			Key        string `json:"KeyId"`
			Plaintext  []byte `json:"Plaintext,omitempty"`
			Ciphertext []byte `json:"CiphertextBlob,omitempty"`
		}
		if _ = json.NewDecoder(r.Body).Decode(&m); m.Key == "alias/k" {
			m.Key = *target.Load()
		}
		if m.Plaintext != nil {
			m.Ciphertext = append([]byte(m.Key), m.Plaintext...)
		} else if plaintext, ok := strings.CutPrefix(string(m.Ciphertext), m.Key); ok {
			m.Plaintext = []byte(plaintext)
		} else {
			http.Error(w, `{"__type":"IncorrectKeyException"}`, http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(m)
	}))
	t.Cleanup(server.Close)
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	return "awskms://alias/k?region=eu-west-2&endpoint=" + server.URL, target
}

func wantCondition(t *testing.T, k *Key, want health.State, message string) {
	t.Helper()
	if got := k.conditions(); len(got) != 1 || got[0].State != want || !strings.Contains(got[0].Message, message) {
		t.Errorf("got the conditions %+v, want %s with %q", got, want, message)
	}
}

func TestNodeKeyCanBeDecryptedAfterItsKMSAliasPointsToAnotherKey(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		m := newMachine(t)
		url, target := startAWS(t)
		k := m.create(url)
		if !recorded {
			// Simulate a key file from version 0.1.0, which did not record the ARN of the KMS key. The next start must add the ARN.
			w := *k.wrapped.Load()
			w.ARN = ""
			m.must(k.store(&w))
			m.restarts(url, k)
		}
		target.Store(new(newARN))
		m.restarts(url+"&profile=", k)
		_, err := m.open(t.Context(), strings.Replace(url, "alias/k", "alias/other", 1), false)
		m.fails(err, "give that as --key")

		k, err = m.open(t.Context(), url, false)
		m.must(err)
		wantCondition(t, k, health.Warning, "no longer names")
		inBackup, err := ParseWrapped(wrappedText(k))
		m.must(err)
		_, err = inBackup.Unwrap(t.Context(), url)
		m.fails(err, oldARN)
		_, err = inBackup.Unwrap(t.Context(), strings.Replace(url, "alias/k", "/"+oldARN, 1))
		m.must(err)

		m.must(k.Rewrap(t.Context(), url))
		k.Probe(t.Context())
		wantCondition(t, k, health.OK, "")
	}
}

func TestHealthCheckWarnsIfTheKeyServiceNoLongerDecryptsTheNodeKey(t *testing.T) {
	m := newMachine(t)
	k := m.create(service)
	wantCondition(t, k, health.OK, "")
	m.vault.Fail("transit", http.StatusForbidden)
	k.Probe(t.Context())
	wantCondition(t, k, health.Warning, "Vault answered 403")
	m.vault.Fail("transit", 0)
	k.Probe(t.Context())
	wantCondition(t, k, health.OK, "")
	m.must(k.Rewrap(t.Context(), own))
	if k.Probe(t.Context()); k.conditions() != nil {
		t.Errorf("got %v for a key in a file, want no condition", k.conditions())
	}
}

func TestLoadingTheNodeKeyWaitsOnlyBrieflyForAMissingVaultTokenFile(t *testing.T) {
	m := newMachine(t)
	t.Setenv("VAULT_TOKEN", "")
	t.Setenv("VAULT_TOKEN_FILE", "none")
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := m.open(t.Context(), service, true)
		if waited := time.Since(began); !errors.Is(err, kms.ErrMisconfigured) || waited == 0 || waited > mistakeGrace {
			t.Errorf("got %v after %s, want ErrMisconfigured after at most %s", err, waited, mistakeGrace)
		}
	})
}
