package useraccess

import (
	"cmp"
	"encoding/base64"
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
	return invitations{keys: keys, upstream: "crm", now: time.Unix(1e9, 0)}
}

func TestInvitationToConnectIsValidForOneUserOneUpstreamAndOneDay(t *testing.T) {
	const alice = "corp#alice"
	type invitation = userpages.Invitation
	for name, c := range map[string]struct {
		user, upstream string
		age            time.Duration
		want           invitation
	}{
		"its user":         {user: alice, age: 23 * time.Hour, want: invitation{Agent: "Chat", IsForUser: true}},
		"a day later":      {user: alice, age: 25 * time.Hour, want: invitation{Agent: "Chat", IsForUser: true, IsExpired: true}},
		"another user":     {user: "corp#bob", want: invitation{Agent: "Chat"}},
		"not signed in":    {want: invitation{Agent: "Chat"}},
		"another upstream": {user: alice, upstream: "erp"},
	} {
		i := newInvitations(t)
		text, err := i.seal(alice, "Chat")
		if err != nil {
			t.Fatal(err)
		}
		i.upstream, i.now = cmp.Or(c.upstream, i.upstream), i.now.Add(c.age)
		if got := i.open(c.user, text); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestInvitationWithoutAnExpiryHasExpired(t *testing.T) {
	i := newInvitations(t)
	sealed, err := i.keys.Seal(crypto.Secret{}, i.earlierBinding("corp#alice"))
	if err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]userpages.Invitation{"corp#alice": {IsForUser: true, IsExpired: true}, "corp#bob": {}} {
		if got := i.open(user, base64.RawURLEncoding.EncodeToString(sealed)); got != want {
			t.Errorf("for %s: got %+v, want %+v", user, got, want)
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
