package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// CredentialState is the lifecycle state of a credential.
type CredentialState string

// The states of a credential.
const (
	CredentialActive  CredentialState = "active"
	CredentialRevoked CredentialState = "revoked"
	// CredentialEmpty holds no token, for example after the upstream was changed. A new token may be obtained.
	CredentialEmpty CredentialState = "empty"
	// CredentialUncertain follows a refresh whose outcome is unknown. The access token is used until it expires, and then the user has to
	// connect again. A late response to the refresh still reactivates the credential.
	CredentialUncertain CredentialState = "uncertain"
	// CredentialEnded means that the authorization server rejected the refresh token. The user has to connect again.
	CredentialEnded CredentialState = "ended"
	// CredentialAside is a user's account that still has its tokens, but is neither used nor refreshed. See Aside.
	CredentialAside CredentialState = "aside"
)

// Credential is the encrypted token or static value that Sallyport sends to one upstream for one subject.
type Credential struct {
	Meta       `cbor:"1,keyasint"`
	ID         string          `cbor:"2,keyasint"` // CredentialID(Upstream, Subject)
	Upstream   string          `cbor:"3,keyasint"`
	Subject    string          `cbor:"4,keyasint"` // one of the Subject constants, or UserSubject
	Grant      Grant           `cbor:"5,keyasint"`
	State      CredentialState `cbor:"6,keyasint"`
	Generation uint64          `cbor:"7,keyasint"`
	// Sealed maps each permitted region to a copy of the static value or access token. Each copy is sealed with that region's data keyring
	// and bound to ID and Generation.
	Sealed     map[string][]byte `cbor:"8,keyasint,omitempty"`
	Scheme     string            `cbor:"9,keyasint,omitempty"`  // prefix of the header's value, "Bearer" for access tokens
	Header     string            `cbor:"10,keyasint,omitempty"` // header that carries the value
	ExpireTime int64             `cbor:"11,keyasint,omitempty"` // Unix milliseconds, 0: unknown or never
	// RefreshTime is when a new token is due, Unix milliseconds, 0: never.
	RefreshTime int64  `cbor:"12,keyasint,omitempty"`
	Scope       string `cbor:"13,keyasint,omitempty"`
	// UpstreamIndex is the ModifyIndex of the upstream configuration with which the token was obtained.
	UpstreamIndex uint64 `cbor:"14,keyasint,omitempty"`
	// RevokedIndex is the log index of the latest revocation. It is kept when the credential is granted again.
	RevokedIndex uint64 `cbor:"15,keyasint,omitempty"`
	// ObtainTime is when this generation was obtained, Unix milliseconds.
	ObtainTime int64 `cbor:"16,keyasint,omitempty"`
	// Issuer, TokenURL, RevocationURL and ClientID record the refresh token's issuer and client. The token is never sent anywhere else.
	Issuer        string `cbor:"17,keyasint,omitempty"`
	TokenURL      string `cbor:"18,keyasint,omitempty"`
	RevocationURL string `cbor:"19,keyasint,omitempty"`
	ClientID      string `cbor:"20,keyasint,omitempty"`
	// RefreshHash is the SHA-256 of the refresh token, which is the Secret RefreshSecret(ID, Generation); empty if there is none.
	RefreshHash []byte `cbor:"21,keyasint,omitempty"`
	// Attempt is the refresh in flight. An uncertain credential keeps its unanswered attempt, in case the response still arrives.
	Attempt *Attempt `cbor:"22,keyasint,omitempty"`
	// LastAttempt is the id of the most recently completed attempt.
	LastAttempt string `cbor:"23,keyasint,omitempty"`
	Failures    uint32 `cbor:"24,keyasint,omitempty"` // consecutive failed refreshes
	// Resource is the resource indicator (RFC 8707) of the original grant. Each refresh sends it again.
	Resource string `cbor:"26,keyasint,omitempty"`
	Problem  string `cbor:"25,keyasint,omitempty"` // why the last refresh failed, worded by the gateway
	// Parts means that the sealed value holds several values, each labelled with its header or query parameter, instead of one for Header.
	Parts bool `cbor:"27,keyasint,omitempty"`
	// FailureReason classifies Problem if the failure affects all callers of the upstream. See NoteFailures.
	FailureReason FailureReason `cbor:"28,keyasint,omitempty"`
	// Repeatable means that the authorization server accepts the refresh token repeatedly, so several credentials may share it.
	Repeatable bool `cbor:"29,keyasint,omitempty"`
	// Revocable means that there is no refresh token and that the Secret RefreshSecret(ID, Generation) holds the access token instead, so
	// that it can be revoked at the authorization server.
	Revocable bool `cbor:"30,keyasint,omitempty"`
	// Account is the account name that the authorization server reported when the user connected, if any.
	Account string `cbor:"31,keyasint,omitempty"`
	// Claims is the claims challenge with which the last refresh was refused (OpenID Connect Core section 5.5). It is sent when the user
	// connects again.
	Claims string `cbor:"35,keyasint,omitempty"`
	// Refused lists the scopes that the user consented to but the authorization server did not grant. A scope appears once per consecutive
	// refusal, at most twice.
	Refused []string `cbor:"36,keyasint,omitempty"`
	// RejectTime is when the upstream rejected a user's credential, in Unix milliseconds, or 0 if it has accepted it since. See NoteFailures.
	RejectTime int64 `cbor:"37,keyasint,omitempty"`
	// Aside is set exactly in the state CredentialAside.
	Aside *Aside `cbor:"91,keyasint,omitempty" since:"11"`
	// FirstGeneration is the earliest generation known to be of the present account. All later ones came from refreshes, or
	// from writing the same key again. It is 0 if that was not recorded.
	FirstGeneration uint64 `cbor:"125,keyasint,omitempty" since:"12"`
	// RenewalWindow is how soon a refresh must follow the previous one to keep the grant, in milliseconds, or 0 if no such time is known.
	RenewalWindow int64 `cbor:"130,keyasint,omitempty" since:"12"`
	// ConnectedBy is the id of the administrator who connected a shared account. The account outlives that user.
	ConnectedBy string `cbor:"200,keyasint,omitempty" since:"13"`
	// AccountIndex is the log index at which the credential last got another account or key, or lost it. See View.AccountAfter.
	AccountIndex uint64 `cbor:"240,keyasint,omitempty" since:"15"`
	// ConsentTime is when the grant of a shared account began, in Unix milliseconds. Refreshes do not change it. It is 0 if the account was
	// connected before FeatureAccountExpiry.
	ConsentTime int64 `cbor:"250,keyasint,omitempty" since:"15"`
}

// The subjects of the credentials that come from an upstream's configuration, and that all its callers share.
const (
	SubjectGateway = "gateway" // the result of the upstream's grant
	SubjectURL     = "url"     // the query of the upstream's URL
	SubjectHeaders = "headers" // the values of Upstream.FixedHeaders
	SubjectTLS     = "tls"     // the key of Upstream.ClientCert
)

// Shared reports whether the credential comes from the upstream's configuration. It is false for accounts, even a shared account.
func (r *Credential) Shared() bool {
	return r.Subject == SubjectGateway || r.Subject == SubjectURL || r.Subject == SubjectHeaders || r.Subject == SubjectTLS
}

// UserSubject is the subject of credentials that one user connected.
func UserSubject(user string) string { return "user/" + user }

// IdentityUpstream returns the pseudo-upstream under which users' tokens from an identity provider are stored. Real upstream names cannot
// contain "@".
func IdentityUpstream(idp string) string { return "@" + idp }

// ScopeOffline asks an identity provider for a refresh token that outlives the user's session there (OpenID Connect Core section 11). It is
// the only scope recorded for identity credentials.
const ScopeOffline = "offline_access"

// IsIdentity reports whether this is an identity credential, which holds the tokens from a user's sign-in at an identity provider. They are
// stored as the Secret IdentitySecret and are never sent to an upstream.
func (r *Credential) IsIdentity() bool { return strings.HasPrefix(r.Upstream, "@") }

// CredentialID returns the id of a subject's credential for an upstream. Upstream names cannot contain a colon.
func CredentialID(upstream, subject string) string { return upstream + ":" + subject }

// Credential finds a credential by id.
func (v View) Credential(id string) (*Credential, bool) {
	return store.Get(v.db, tableCredentials, id)
}

// Credentials lists all credentials by id.
func (v View) Credentials() iter.Seq[*Credential] { return store.All(v.db, tableCredentials) }

// WatchCredential fires when the credential with this id is created, changed or deleted.
func (v View) WatchCredential(id string) Watch {
	return Watch{store.WatchRecord(v.db, tableCredentials, id)}
}

// WatchAccounts fires when one of a user's credentials is created, changed or deleted.
func (v View) WatchAccounts(user string) Watch { return v.watchSubject(UserSubject(user)) }

func (v View) watchSubject(subject string) Watch {
	return Watch{store.WatchKey(v.db, credentialsBySubject, subject)}
}

// CredentialsOf lists the credentials of a subject.
func (v View) CredentialsOf(subject string) iter.Seq[*Credential] {
	return store.Lookup(v.db, credentialsBySubject, subject)
}

// RefreshableBy lists the credentials that hold a refresh token of a client, at any issuer.
func (v View) RefreshableBy(clientID string) iter.Seq[*Credential] {
	return store.Lookup(v.db, credentialsByClient, clientID)
}

// refreshingClient returns the id of the client that can refresh the credential, or "".
func (r *Credential) refreshingClient() string {
	if len(r.RefreshHash) == 0 {
		return ""
	}
	return r.ClientID
}

// CredentialsAt lists the credentials for an upstream.
func (v View) CredentialsAt(upstream string) iter.Seq[*Credential] {
	return func(yield func(*Credential) bool) {
		for c := range store.WithPrefix(v.db, tableCredentials, CredentialID(upstream, "")) {
			if c.Upstream == upstream && !yield(c) { // commands accept a colon in a name, so the prefix can match another upstream
				return
			}
		}
	}
}

// WatchCredentials fires when any credential changes.
func (v View) WatchCredentials() Watch { return watchTable(v, tableCredentials) }

// Connecting reports whether d's subject is about to receive new tokens for a client that d affects: an authorization code arrived
// at or after since, in Unix milliseconds, and its flow has not finished.
func (v View) Connecting(d *PendingTokenRevocation, affects ClientFilter, since int64) bool {
	flows := v.Flows() // any administrator may be connecting a shared account
	if user, ok := strings.CutPrefix(d.subject(), UserSubject("")); ok {
		flows = v.FlowsOf(user)
	}
	for f := range flows {
		if f.Subject() != d.subject() {
			continue
		}
		isInFlight := f.Attempt != nil && f.Attempt.BeginTime >= since && !f.Done
		if isInFlight && affects(f.Issuer, f.ClientID) {
			return true
		}
	}
	return false
}

// IsUsable reports whether the credential still gives access, or will if an edit is undone, through an unexpired access token or a
// usable refresh token.
func (r *Credential) IsUsable(now int64) bool {
	switch r.State {
	case CredentialActive, CredentialAside:
		return len(r.RefreshHash) > 0 || r.ExpireTime == 0 || r.ExpireTime > now
	case CredentialUncertain:
		return r.ExpireTime == 0 || r.ExpireTime > now
	}
	return false
}
