package api

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorCountsTheAccountsInTheGrace(t *testing.T) {
	type commands = []raftfsm.Command
	const now, grace = 1000, 500
	left := &raftfsm.PutAccess{Time: now, User: "corp#alice", Barred: true, AsideUntil: now + grace}
	newPassword := &raftfsm.Revoke{Time: now, Revocation: raftfsm.Revocation{
		ID: "rv", Kind: raftfsm.RevokeUser, Subject: left.User, AsideUntil: now + raftfsm.AsidePeriod.Milliseconds(),
	}}
	one := []AccountsInGrace{{Provider: "corp", Accounts: 1, FirstDeadline: at(now + grace)}}
	for name, c := range map[string]struct {
		do   commands
		want []AccountsInGrace
	}{
		"in use":            {},
		"deactivated":       {commands{left}, one},
		"reactivated":       {commands{left, &raftfsm.PutAccess{Time: now, User: left.User}}, one},
		"a password change": {commands{newPassword}, nil},
	} {
		b := newBench(t)
		b.connect("rt")
		stored, _ := b.store.Read().IdentityProvider("corp")
		p := *stored
		p.ProvisioningGrace = grace
		b.apply(&raftfsm.PutIdentityProvider{Provider: p})
		for _, command := range c.do {
			b.apply(command)
		}
		if got := countAccountsInGrace(b.store.Read()); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
