package useraccess

import (
	"cmp"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func newInvitations(t testing.TB) invitations {
	keys, err := crypto.NewKeyring(raftfsm.KeyringSession)
	if err != nil {
		t.Fatal(err)
	}
	return invitations{keys: keys, upstream: "crm", now: time.Unix(1e9, 0), isUpgraded: true}
}

func TestInvitationToConnectIsValidForOneUserOneUpstreamAndOneDay(t *testing.T) {
	const alice = "corp#alice"
	type invitation = userpages.Invitation
	for name, c := range map[string]struct {
		user, upstream               string
		age                          time.Duration
		isSealedEarly, isOpenedEarly bool // whether a cluster upgrade is still running when the invitation is created, and when it is read
		want                         invitation
	}{
		"its user":           {user: alice, age: 23 * time.Hour, want: invitation{Agent: "Chat", IsForUser: true}},
		"a day later":        {user: alice, age: 25 * time.Hour, want: invitation{Agent: "Chat", IsForUser: true, IsExpired: true}},
		"another user":       {user: "corp#bob", want: invitation{Agent: "Chat"}},
		"not signed in":      {want: invitation{Agent: "Chat"}},
		"another upstream":   {user: alice, upstream: "erp"},
		"during the upgrade": {user: alice, isSealedEarly: true, isOpenedEarly: true, want: invitation{IsForUser: true}},
		"after the upgrade":  {user: alice, isSealedEarly: true, want: invitation{IsForUser: true, IsExpired: true}},
		"another's, early":   {user: "corp#bob", isSealedEarly: true, isOpenedEarly: true},
	} {
		i := newInvitations(t)
		i.isUpgraded = !c.isSealedEarly
		text, err := i.seal(alice, "Chat")
		if err != nil {
			t.Fatal(err)
		}
		i.upstream, i.now, i.isUpgraded = cmp.Or(c.upstream, i.upstream), i.now.Add(c.age), !c.isOpenedEarly
		if got := i.open(c.user, text); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func FuzzInventedInvitationDoesNotOpen(f *testing.F) {
	foreign, err := newInvitations(f).seal("corp#alice", "Chat")
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{"", "AAAA", "%", foreign} {
		f.Add(seed)
	}
	i := newInvitations(f)
	f.Fuzz(func(t *testing.T, text string) {
		if got := i.open("corp#alice", text); got != (userpages.Invitation{}) {
			t.Errorf("%q opens as %+v, want the zero value", text, got)
		}
	})
}
