package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// AdminToken grants access to the admin API with one role.
type AdminToken struct {
	Meta         `cbor:"1,keyasint"`
	ID           string   `cbor:"2,keyasint"`
	Hash         [32]byte `cbor:"3,keyasint"`
	Role         string   `cbor:"4,keyasint"` // viewer, auditor, operator, security, owner, backup, team
	Name         string   `cbor:"5,keyasint,omitempty"`
	ExpireTime   int64    `cbor:"6,keyasint,omitempty"`
	RevokedIndex uint64   `cbor:"7,keyasint,omitempty"`
	// User is the id of the token's holder, if it has one. The token is revoked with that user, and never has a higher role than they do.
	User string `cbor:"8,keyasint,omitempty"`
	// Session identifies the sign-in that the token came from, in the form of Session.Provider.
	Session string `cbor:"9,keyasint,omitempty"`
	// SignIn is the id of the browser Session that confirmed the sign-in. Tokens that are issued with this token inherit it.
	SignIn string `cbor:"10,keyasint,omitempty"`
	// IssuedBy is the id of the admin token that issued this one. Neither that token's revocation nor a logout ends this one.
	IssuedBy string `cbor:"11,keyasint,omitempty"`
	// SignedOut is true if only a logout set RevokedIndex. See View.AuthorRevoked.
	SignedOut bool `cbor:"12,keyasint,omitempty"`
	// Team is the team to which a token of the role team belongs.
	Team string `cbor:"13,keyasint,omitempty" since:"10"`
	// Workload is PROVIDER#SUB if a workload's token was traded for this one, and Claims are that token's. This token never has a higher
	// role than the provider's Admins give to those claims.
	Workload string            `cbor:"14,keyasint,omitempty" since:"16"`
	Claims   map[string]string `cbor:"15,keyasint,omitempty" since:"16"`
	// WorkloadIssuer is the issuer of that token, because the same claims mean another workload at another issuer.
	WorkloadIssuer string `cbor:"16,keyasint,omitempty" since:"16"`
}

// IsSpent reports whether the token is a workload's and has expired. A job trades its token for each command, so such records are many,
// and nobody needs to renew one.
func (t *AdminToken) IsSpent(now int64) bool { return t.Workload != "" && t.hasExpiredBefore(now) }

// EndsAtLogout reports whether the token is the direct result of a sign-in, as the console's and that of `sallyport login` are.
func (t *AdminToken) EndsAtLogout() bool {
	return t.IssuedBy == "" && (t.SignIn != "" || t.Session != "")
}

// SignedInAdmin returns the user whose sign-in has yielded an admin token, or nil. A token that the user has issued does not count,
// although it names the user too, because a colleague or a pipeline may hold it.
func (v View) SignedInAdmin(tokenID string) *User {
	t, ok := v.AdminToken(tokenID)
	if !ok || !t.EndsAtLogout() {
		return nil
	}
	u, _ := v.User(t.User)
	return u
}

// PutAdminToken records a new admin token.
type PutAdminToken struct {
	Time  int64      `cbor:"1,keyasint"`
	Token AdminToken `cbor:"2,keyasint"`
	// CheckedIndex is the log index at which the issuer saw that the user had access. A later revocation causes ErrRevoked.
	CheckedIndex uint64 `cbor:"3,keyasint,omitempty"`
}

func (c *PutAdminToken) apply(tx *txn) (any, error) {
	t := &c.Token
	if !isValidName(t.ID) || t.Role == "" || t.Hash == ([32]byte{}) {
		return nil, ErrInvalid
	}
	if authorizationExists(tx, t.ID) {
		return nil, ErrExists
	}
	if _, ok := store.First(tx.db, adminTokensByHash, string(t.Hash[:])); ok {
		return nil, ErrExists
	}
	if _, ok := store.Get(tx.db, tableTeams, t.Team); !ok && t.Team != "" {
		return nil, ErrNotFound
	}
	if err := c.checkUser(tx); err != nil {
		return nil, err
	}
	t.RevokedIndex, t.SignedOut = 0, false
	if err := stamp(tx, c.Time, &t.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableAdminTokens, t)
	return nil, nil
}

// AdminToken finds an admin token by id.
func (v View) AdminToken(id string) (*AdminToken, bool) {
	return store.Get(v.db, tableAdminTokens, id)
}

// AdminTokenByHash finds an admin token by the SHA-256 of its text.
func (v View) AdminTokenByHash(hash [32]byte) (*AdminToken, bool) {
	return store.First(v.db, adminTokensByHash, string(hash[:]))
}

// AdminTokens lists all admin tokens by id.
func (v View) AdminTokens() iter.Seq[*AdminToken] { return store.All(v.db, tableAdminTokens) }

// AdminTokensOf lists the admin tokens that a user holds.
func (v View) AdminTokensOf(user string) iter.Seq[*AdminToken] {
	return store.Lookup(v.db, adminTokensByUser, user)
}

// AdminTokensFrom lists the admin tokens that derive from a sign-in, which has the form of Session.Provider.
func (v View) AdminTokensFrom(signIn string) iter.Seq[*AdminToken] {
	return store.Lookup(v.db, adminTokensBySignIn, signIn)
}

// AdminTokensNamed lists the admin tokens that have a name.
func (v View) AdminTokensNamed(name string) iter.Seq[*AdminToken] {
	return store.Lookup(v.db, adminTokensByName, name)
}

// adminTokens keeps the current admin tokens, because the operator who restores needs one, and adds those in the archive.
func (m *merge) adminTokens() error {
	for t := range m.current.AdminTokens() {
		idp, _, _ := strings.Cut(t.User, "#")
		lostUser := t.User != "" && !m.sameIssuer(idp) // in the restored state, this user id is unknown or belongs to a different issuer
		if t.RevokedIndex == 0 && (lostUser || m.distrustsCurrentTokens()) {
			ended := *t
			ended.RevokedIndex = m.tx.index
			t = &ended
		}
		put(m.tx, tableAdminTokens, t)
	}
	for t := range m.archive.AdminTokens() {
		_, id := m.current.AdminToken(t.ID)
		_, hash := m.current.AdminTokenByHash(t.Hash)
		_, gateway := m.tx.view().GatewayToken(t.ID)
		if id || hash || gateway {
			continue
		}
		next := *t
		next.Meta = m.restored(t.Meta)
		next.RevokedIndex = m.mapIndex(t.RevokedIndex)
		// If the archive is from this cluster, a token that the current state lacks has expired and was purged.
		revokesAll := !m.opts.KeepTokens || m.sameCluster
		if next.RevokedIndex == 0 && (revokesAll || m.revoked[subject{RevokeToken, t.ID}] || m.userRevoked(t.User)) {
			next.RevokedIndex = m.tx.index
		}
		put(m.tx, tableAdminTokens, &next)
	}
	return nil
}
