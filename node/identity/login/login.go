// Package login signs users in at their identity providers (OpenID Connect Core 1.0, authorization code flow with PKCE), recognizes their
// browsers by a session cookie, and keeps their groups up to date.
//
// The pages and routes are in package userpages. A sign-in in progress is stored in a sealed cookie, and a session in the replicated
// state, so a new leader can continue both. Every method that writes must run on the leader.
package login

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state. Apply returns the command's result once the command is durable and applied.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	// CatchUp returns when Read reflects every command that an earlier leader has committed or could still commit.
	CatchUp(context.Context) error
}

// Sealer encrypts and decrypts with the control keyring, whose keys only voting nodes hold.
type Sealer interface {
	Seal(crypto.Secret, crypto.Binding) ([]byte, error)
	Open([]byte, crypto.Binding) (crypto.Secret, error)
}

// Config holds the dependencies of a Login.
type Config struct {
	Store   Store
	Control Sealer
	// Keep encrypts the tokens of a sign-in for storage, or returns nil if they are not needed. The field may be nil.
	Keep func(Granted) (*SealedTokens, error)
	// Profile looks up a provider's known quirks by its issuer and token endpoint.
	Profile func(issuer, tokenURL string) Profile
	// OnError, if set, is called when a provider refuses or fails a sign-in. It must not block.
	OnError func(*raftfsm.IdentityProvider, error)
	// OnRefusal, if set, is called when the gateway refuses a user whom their provider has authenticated. reason names users only by id.
	OnRefusal func(ctx context.Context, user, reason string)
	Health    *issuer.Health // may be nil
	// Node is the name of this node.
	Node   string
	Logger *slog.Logger
}

// Profile describes the behaviour of an identity provider that its metadata does not show.
type Profile interface {
	// SecretAuth chooses the client authentication method, given the methods that the metadata lists.
	SecretAuth(listed []string) raftfsm.ClientAuth
	// Prompt returns the prompt parameter that the scopes need, or "" if they need none.
	Prompt(scopes []string) string
	// IsTokenForAPI reports whether the access token for these scopes is for an API, so that the userinfo endpoint refuses it.
	IsTokenForAPI(scopes []string) bool
}

// Granted holds the tokens that an identity provider issued at a sign-in.
type Granted struct {
	User                    string
	Provider                *raftfsm.IdentityProvider
	TokenURL, RevocationURL string
	// Access and Refresh may be empty. Expires and RefreshExpires are their expiries, or zero if they are unknown.
	Access, ID, Refresh     crypto.Secret
	Expires, RefreshExpires time.Time
	Scope                   string // empty if the token response has none
	AddedOffline            bool   // the sign-in asked for offline access, although Provider's settings do not
}

// SealedTokens holds the tokens of a sign-in in encrypted form. Its fields are copied to those of the same names in raftfsm.PutSession.
type SealedTokens struct {
	Credential           *raftfsm.Credential
	Tokens, RefreshToken []byte
}

// Login signs browsers in and out. It is safe for concurrent use.
type Login struct {
	store      Store
	control    Sealer
	sealTokens func(Granted) (*SealedTokens, error)
	profile    func(issuer, tokenURL string) Profile
	onError    func(*raftfsm.IdentityProvider, error)
	onRefusal  func(ctx context.Context, user, reason string)
	health     *issuer.Health
	node       string
	log        *slog.Logger
	now        func() time.Time

	firstRefreshWait time.Duration

	discovered    lru.Cache[string, discoveryResult] // discovery results, by the provider's name
	exchangeSlots chan struct{}                      // a semaphore that limits concurrent code exchanges

	mu       sync.Mutex          // protects the following
	inFlight map[string]struct{} // the callbacks being processed, by the hash of their state parameter
}

// New returns a Login with an empty discovery cache.
func New(c Config) *Login {
	if c.Keep == nil {
		c.Keep = func(Granted) (*SealedTokens, error) { return nil, nil }
	}
	if c.OnError == nil {
		c.OnError = func(*raftfsm.IdentityProvider, error) {}
	}
	if c.OnRefusal == nil {
		c.OnRefusal = func(context.Context, string, string) {}
	}
	return &Login{
		store: c.Store, control: c.Control, sealTokens: c.Keep, profile: c.Profile, onError: c.OnError, health: c.Health, node: c.Node,
		log: c.Logger, now: time.Now, exchangeSlots: make(chan struct{}, maxConcurrentExchanges), inFlight: map[string]struct{}{},
		discovered: lru.New[string, discoveryResult](lru.Limits{Entries: maxProviders}), onRefusal: c.OnRefusal,
		firstRefreshWait: maxFirstRefreshWait,
	}
}

// The values of Error.Outcome. Package userpages chooses the page for the user by them.
const (
	// OutcomeMalformed means that the callback is not a valid authorization response.
	OutcomeMalformed = "malformed"
	// OutcomeUnknown means that the callback belongs to no known flow.
	OutcomeUnknown = "unknown"
	// OutcomeUsed means that the callback was received before.
	OutcomeUsed = "used"
	// OutcomeInterrupted means that a former leader consumed the callback and recorded no result.
	OutcomeInterrupted = "interrupted"
	// OutcomeExpired means that the callback arrived after its flow had expired.
	OutcomeExpired = "expired"
	// OutcomeOtherBrowser means that a different browser started the flow.
	OutcomeOtherBrowser = "other-browser"
	// OutcomeWrongIssuer means that the callback may come from a different server than expected (RFC 9207).
	OutcomeWrongIssuer = "wrong-issuer"
	// OutcomeRefused means that the user or the server denied the authorization.
	OutcomeRefused = "refused"
	// OutcomeCodeRefused means that the token endpoint rejected the authorization code.
	OutcomeCodeRefused = "code-refused"
	// OutcomeServer means that the server is unreachable or returned an unusable response.
	OutcomeServer = "server"
	// OutcomeIdentity means that the ID token is missing or invalid.
	OutcomeIdentity = "identity"
	// OutcomeChanged means that the identity provider was reconfigured during the sign-in.
	OutcomeChanged = "changed"
	// OutcomeNoProvider means that the requested identity provider does not exist.
	OutcomeNoProvider = "no-provider"
	// OutcomeNoPublicURL means that spec.publicURL of the Cluster is not set.
	OutcomeNoPublicURL = "no-public-url"
	// OutcomeReturn means that the return path is not one of the gateway's pages.
	OutcomeReturn = "return"
	// OutcomeDisabled means that the identity provider has deactivated the user.
	OutcomeDisabled = "disabled"
	// OutcomeBusy means that too many sign-ins are in progress.
	OutcomeBusy = "busy"
)

// Error is a failed sign-in or callback, with an outcome that can be explained to the user.
type Error struct {
	outcome string
	err     error
}

func failed(outcome, format string, args ...any) error {
	return &Error{outcome, fmt.Errorf(format, args...)}
}

// Error returns the details for the log.
func (e *Error) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.err }

// Outcome returns one of the Outcome constants.
func (e *Error) Outcome() string { return e.outcome }

// publicURL returns the URL at which browsers reach the cluster.
func publicURL(view raftfsm.View) (string, error) {
	s, ok := view.Settings()
	if !ok || s.PublicURL == "" {
		return "", failed(OutcomeNoPublicURL, "sign-in needs spec.publicURL of the Cluster, which is not set")
	}
	return s.PublicURL, nil
}

// randomText returns 256 random bits in base64url, without padding.
func randomText() string {
	var b [32]byte
	rand.Read(b[:]) // crypto/rand crashes the process instead of returning an error
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// hashOf returns the stored form of a value from randomText. With 256 random bits, a fast hash is enough to prevent guessing.
func hashOf(text string) [32]byte { return sha256.Sum256([]byte(text)) }
