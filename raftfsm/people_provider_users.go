package raftfsm

import (
	"fmt"
	"slices"
	"strings"
)

// deleteUsersOf deletes an identity provider's users and revokes everything that they hold. User ids do not include the issuer, so a user
// with the same subject at a new issuer would otherwise inherit it all. Their accounts are set aside, unless asideUntil is 0.
func deleteUsersOf(tx *txn, idp string, now, asideUntil int64) error {
	own := UserID(idp, "")
	adminTokens := matching(tx, tableAdminTokens, func(t *AdminToken) bool { return strings.HasPrefix(t.User, own) })
	if err := revokeAdminTokens(tx, now, slices.Values(adminTokens)); err != nil {
		return err
	}
	if err := endSignInsAt(tx, idp, now); err != nil {
		return err
	}
	for _, t := range matching(tx, tableGatewayTokens, func(t *GatewayToken) bool {
		return strings.HasPrefix(t.User, own) &&
			t.RevokedIndex == 0
	}) {
		if err := revokeSubject(tx, now, RevokeToken, t.ID); err != nil {
			return fmt.Errorf("revoke token %s: %w", t.ID, err)
		}
	}
	for _, u := range matching(tx, tableUsers, func(u *User) bool { return u.IdP == idp }) {
		revokeIssuedBy(tx, now, u.ID) // nothing would report that these people have left
	}
	removeAll(tx, tableCodes, func(c *Code) bool { return strings.HasPrefix(c.Authorization.User, own) })
	removeAll(tx, tableAuthorized, func(a *Authorization) bool { return strings.HasPrefix(a.User, own) })
	if err := dropCredentialsOfUsersAt(tx, idp, now, asideUntil); err != nil {
		return err
	}
	removePeople(tx, idp)
	return nil
}

// removePeople deletes the records that DormantDirectory.save copies.
func removePeople(tx *txn, idp string) {
	removeAll(tx, tableUsers, func(u *User) bool { return u.IdP == idp })
	removeAll(tx, tableSCIMUsers, func(a *SCIMUser) bool { return a.IdP == idp })
	removeAll(tx, tableDeletedNames, func(n *DeletedName) bool { return n.IdP == idp })
	removeAll(tx, tableGroups, func(g *Group) bool { return g.IdP == idp })
}

// endSignInsAt ends the sessions and flows of an identity provider's users, and drops the tokens that the provider issued to the gateway.
func endSignInsAt(tx *txn, idp string, now int64) error {
	own := UserID(idp, "")
	for _, s := range matching(tx, tableSessions, func(s *Session) bool { return strings.HasPrefix(s.User, own) }) {
		s.delete(tx)
	}
	for _, f := range matching(tx, tableFlows, func(f *Flow) bool { return f.IdP == idp || strings.HasPrefix(f.User, own) }) {
		f.delete(tx)
	}
	return emptyCredentials(tx, credentialsOf(tx, IdentityUpstream(idp)), now)
}

func credentialsOfUsersAt(tx *txn, idp string) []*Credential {
	prefix := UserSubject(UserID(idp, ""))
	return matching(tx, tableCredentials, func(c *Credential) bool { return strings.HasPrefix(c.Subject, prefix) })
}

// dropCredentialsOfUsersAt is dropUserCredentials for an identity provider. Accounts that are aside then wait for their user's sign-in.
func dropCredentialsOfUsersAt(tx *txn, idp string, now, asideUntil int64) error {
	setAside(tx, tx.view(), credentialsOfUsersAt(tx, idp), now, asideUntil)
	held := credentialsOfUsersAt(tx, idp)
	for _, c := range held {
		if c.Aside != nil {
			c.setNeedsSignIn(tx, now, true)
		}
	}
	return emptyCredentials(tx, held, now)
}
