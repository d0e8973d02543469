package admins

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	confirmationLifetime = 2 * time.Minute
	maxConfirmations     = 16 // limit on one user's confirmed admin sign-ins that have not been redeemed
)

// Confirmation is an admin sign-in that a user has confirmed in the browser.
type Confirmation struct {
	User string
	// Session is the user's session id at the identity provider, or empty if the provider sends none.
	Session string
	// SignIn is the id of the browser session in which the user confirmed the admin sign-in.
	SignIn string
	// Role and Teams are what the confirmation page showed.
	Role  string
	Teams []string
	// Index is the Raft index at which the user's access was checked.
	Index uint64
	Time  time.Time
}

// Confirmations stores confirmed admin sign-ins until each is redeemed, once, for an admin token. They exist only in the leader's memory,
// where no other node can forge or read them. After a leader change the user must confirm again. The zero value is ready for use.
type Confirmations struct {
	mu      sync.Mutex
	pending map[[sha256.Size]byte]Confirmation
}

// ErrTooMany means that a user has confirmed too many admin sign-ins that were not completed.
var ErrTooMany = errors.New("too many sign-ins are pending for this user: try again in two minutes")

// ForRedirect stores a confirmed admin sign-in and returns its authorization code. Redeeming it needs the code and the PKCE verifier of
// challenge.
func (s *Confirmations) ForRedirect(challenge string, a Confirmation) (crypto.Secret, error) {
	code := crypto.SecretString(rand.Text())
	return code, s.store(redirectKey(challenge, code), a)
}

// ForDevice stores a confirmed admin sign-in of the device flow. Redeeming it needs the PKCE verifier from which userCode was derived.
func (s *Confirmations) ForDevice(userCode string, a Confirmation) error {
	return s.store(deviceKey(userCode), a)
}

func (s *Confirmations) store(key [sha256.Size]byte, a Confirmation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := 0
	for k, other := range s.pending {
		if a.Time.Sub(other.Time) > confirmationLifetime {
			delete(s.pending, k)
		} else if other.User == a.User {
			own++
		}
	}
	if own >= maxConfirmations {
		return ErrTooMany
	}
	if s.pending == nil {
		s.pending = map[[sha256.Size]byte]Confirmation{}
	}
	s.pending[key] = a
	return nil
}

// Take returns a confirmed admin sign-in and removes it, so that it can be used only once. code is empty in the device flow.
func (s *Confirmations) Take(verifier, code crypto.Secret, now time.Time) (Confirmation, bool) {
	key := redirectKey(crypto.PKCEChallenge(verifier), code)
	if code.Empty() {
		key = deviceKey(UserCode(crypto.PKCEChallenge(verifier)))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.pending[key]
	delete(s.pending, key)
	return a, ok && now.Sub(a.Time) <= confirmationLifetime
}

func deviceKey(userCode string) [sha256.Size]byte { return sha256.Sum256([]byte("device " + userCode)) }

func redirectKey(challenge string, code crypto.Secret) [sha256.Size]byte {
	return sha256.Sum256([]byte("redirect " + challenge + " " + code.ExposeString()))
}
