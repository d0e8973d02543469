package resources

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MayShareAccount returns nil if a user may connect an upstream's shared account. That takes the same rights as replacing its key.
func MayShareAccount(v raftfsm.View, user, name string, now time.Time) error {
	role, err := admins.RoleOf(v, user, now)
	if may := route.Operators; err == nil && may.Permits(wire.Role(role)) {
		return nil
	}
	t := manifest.Owner(v, manifest.KindUpstream, name)
	if t == nil || !slices.Contains(admins.TeamsOf(v, user, now), t.Name) {
		return fmt.Errorf("connecting it needs the role %s, or membership of the team that owns %s", route.RoleList(route.Operators), name)
	}
	if isSharedAccountRevoked(v, name) {
		return fmt.Errorf("the account has been revoked, which team %s cannot undo: ask an operator to connect it", t.Name)
	}
	return teamMayChange(v, t, wire.ResourceName{Kind: manifest.KindUpstream, Name: name}, nil)
}

func isSharedAccountRevoked(v raftfsm.View, name string) bool {
	c, ok := v.SharedAccount(name)
	return ok && (c.State == raftfsm.CredentialRevoked || v.Revoked(raftfsm.RevokeCredential, c.ID, raftfsm.Now))
}

// sharedAccountStatus returns the zero value for an upstream without credential.shared.
func sharedAccountStatus(v raftfsm.View, u *raftfsm.Upstream, now time.Time) (status manifest.SharedAccountStatus) {
	if !u.SharedAccount {
		return status
	}
	status.ConnectURL = credential.ConnectPage(v, u.Name)
	status.Problem = credential.SharedAccountCondition(v, u, now).Message
	if c, ok := v.SharedAccount(u.Name); ok && len(c.Sealed) > 0 && c.Aside == nil {
		status.Account = c.Account
		status.ConnectedBy = c.ConnectedBy
	}
	return status
}
