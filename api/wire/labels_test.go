package wire

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserStatusLabelSaysWhyTheUserHasNoAccess(t *testing.T) {
	for _, test := range []struct {
		user User
		want string
	}{
		{User{}, "active"},
		{User{Disabled: true}, "suspended as a leaver"},
		{User{Status: UserPaused}, "must sign in again"},
		{User{Status: UserRevoked}, "must sign in again"},
		{User{Status: UserSuspended, Suspended: true}, "suspended by an administrator"},
		{User{Status: UserDisabled, Account: AccountProvisioned}, "suspended by the identity provider"},
		{User{Status: UserDisabled, BarredBy: "entry", Suspended: true}, "suspended by the identity provider and by an administrator"},
		{User{Status: "newer"}, "newer"},
	} {
		if got := test.user.StateLabel(); got != test.want {
			t.Errorf("label of %+v = %q, want %q", test.user, got, test.want)
		}
	}
}

func TestCredentialStatusLabelsIncludeTheCause(t *testing.T) {
	ada := raftfsm.UserSubject("corp#ada")
	deadline := time.Date(2030, 1, 2, 3, 4, 0, 0, time.UTC)
	for _, test := range []struct {
		credential   Credential
		label, cause string
	}{
		{Credential{Subject: ada, State: "active"}, "active", ""},
		{Credential{Subject: ada, State: "active", Needs: NeedsUser, Problem: "401"}, "must reconnect", "401"},
		{Credential{Subject: ada, State: "uncertain"}, "must reconnect", "its refresh token may have been spent"},
		{Credential{Subject: ada, State: "ended", Problem: "invalid_grant"}, "must reconnect", "invalid_grant"},
		{Credential{Subject: ada, State: "ended", Upstream: "@a"}, "must sign in again", "the authorization server refused its refresh token"},
		{Credential{Subject: ada, State: "active", Upstream: "@a", Expires: time.Unix(1, 0)}, "expired", ""},
		{Credential{Subject: ada, State: "active", Upstream: "@a", Expires: time.Unix(1, 0), Refreshable: true}, "active", ""},
		{Credential{Subject: ada, State: "aside", AsideUntil: deadline}, "recoverable until 2030-01-02 03:04 UTC", ""},
		{Credential{Subject: "account", State: "active", Needs: NeedsOperator}, "must reconnect", ""},
		{Credential{Subject: "gateway", State: "active", Needs: NeedsOperator}, "failing", ""},
		{Credential{Subject: "gateway", State: "revoked", Needs: NeedsOperator}, "revoked", ""},
		{Credential{Subject: ada, State: "newer"}, "newer", ""},
	} {
		c := test.credential
		if c.StateLabel() != test.label || c.Cause() != test.cause {
			t.Errorf("%s credential of %s: got %q and %q, want %q and %q", c.State, c.Subject, c.StateLabel(), c.Cause(), test.label, test.cause)
		}
	}
}
