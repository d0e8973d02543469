package wire

import (
	"reflect"
	"slices"
	"testing"
)

func TestDataLossMessagesKeepTheWordingOfReleasedVersions(t *testing.T) {
	for _, c := range []struct {
		text string
		loss Loss
		asks bool
	}{
		{"1 connected account", Loss{Kind: LostConnectedAccount, Count: 1}, true},
		{"12 connected accounts after 7 days", Loss{Kind: LostConnectedAccount, Count: 12, SetAside: true}, true},
		{"2 users", Loss{Kind: LostUser, Count: 2}, true},
		{"1 user block", Loss{Kind: LostUserBlock, Count: 1}, true},
		{"2 provisioned accounts", Loss{Kind: LostProvisionedAccount, Count: 2}, false},
		{"1 session", Loss{Kind: LostSession, Count: 1}, false},
		{"3 gateway tokens", Loss{Kind: LostGatewayToken, Count: 3}, false},
		{"1 admin token", Loss{Kind: LostAdminToken, Count: 1}, false},
		{"4 tool approvals", Loss{Kind: LostToolApproval, Count: 4}, false},
		{"1 hash key", Loss{Kind: LostHashKey, Count: 1}, false},
		{"2 stored secrets", Loss{Kind: LostStoredSecret, Count: 2}, false},
	} {
		if got := c.loss.String(); got != c.text {
			t.Errorf("%#v is written as %q, want %q", c.loss, got, c.text)
		}
		if got := ParseLosses([]string{c.text}); !reflect.DeepEqual(got, Losses{c.loss}) {
			t.Errorf("%q is read as %#v, want %#v", c.text, got, c.loss)
		}
		if got := (Losses{c.loss}).HasAccountsOrUsers(); got != c.asks {
			t.Errorf("HasAccountsOrUsers of %q = %t, want %t", c.text, got, c.asks)
		}
	}
}

func TestDataLossMessagesDistinguishRecoverableFromPermanentLosses(t *testing.T) {
	got := Losses{
		{Kind: LostConnectedAccount, Count: 2, SetAside: true},
		{Kind: LostConnectedAccount, Count: 1},
		{Kind: LostStoredSecret, Count: 1, Fields: []string{"spec.clientKey"}},
	}.Effects()
	want := []string{
		"removes 2 connected accounts, recoverable for 7 days", "destroys permanently: 1 connected account, 1 stored secret (spec.clientKey)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the effects are %q, want %q", got, want)
	}
}

func FuzzParseLossesKeepsEveryText(f *testing.F) {
	for _, text := range []string{"1 user", "2 connected accounts after 7 days", "2 user", "0 users", "01 a_b", "its key", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := ParseLosses([]string{text}).Texts(); !slices.Equal(got, []string{text}) {
			t.Errorf("%q is written again as %q, want the same text", text, got)
		}
	})
}
