package operations

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorCountsAccountsInTheDeactivationGracePeriod(t *testing.T) {
	type commands = []raftfsm.Command
	const now, grace = 1000, 500
	left := &raftfsm.PutAccess{Time: now, User: "corp#alice", Barred: true, AsideUntil: now + grace}
	newPassword := &raftfsm.Revoke{Time: now, Revocation: raftfsm.Revocation{
		ID: "rv", Kind: raftfsm.RevokeUser, Subject: left.User, AsideUntil: now + raftfsm.AsidePeriod.Milliseconds(),
	}}
	one := []wire.AccountsInGrace{{Provider: "corp", Accounts: 1, FirstDeadline: wire.Time(now + grace)}}
	for name, c := range map[string]struct {
		do   commands
		want []wire.AccountsInGrace
	}{
		"in use":            {},
		"deactivated":       {commands{left}, one},
		"reactivated":       {commands{left, &raftfsm.PutAccess{Time: now, User: left.User}}, one},
		"a password change": {commands{newPassword}, nil},
	} {
		s := newState(t, raftfsm.Level)
		s.connect()
		stored, _ := s.Read().IdentityProvider("corp")
		p := *stored
		p.ProvisioningGrace = grace
		s.Must(&raftfsm.PutIdentityProvider{Provider: p})
		for _, command := range c.do {
			s.Must(command)
		}
		if got := countAccountsInGrace(s.Read()); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
