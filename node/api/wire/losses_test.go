package wire

import (
	"slices"
	"testing"
)

func TestLossesKeepTheTextsOfReleasedVersions(t *testing.T) {
	for _, c := range []struct {
		text string
		loss Loss
		asks bool
	}{
		{"1 connected account", Loss{LostConnectedAccount, 1, false}, true},
		{"12 connected accounts after 7 days", Loss{LostConnectedAccount, 12, true}, true},
		{"2 users", Loss{LostUser, 2, false}, true},
		{"1 user block", Loss{LostUserBlock, 1, false}, true},
		{"2 provisioned accounts", Loss{LostProvisionedAccount, 2, false}, false},
		{"1 session", Loss{LostSession, 1, false}, false},
		{"3 gateway tokens", Loss{LostGatewayToken, 3, false}, false},
		{"1 admin token", Loss{LostAdminToken, 1, false}, false},
		{"4 tool approvals", Loss{LostToolApproval, 4, false}, false},
		{"1 hash key", Loss{LostHashKey, 1, false}, false},
		{"2 stored secrets", Loss{LostStoredSecret, 2, false}, false},
	} {
		if got := c.loss.String(); got != c.text {
			t.Errorf("%#v is written as %q, want %q", c.loss, got, c.text)
		}
		if got := ParseLosses([]string{c.text}); !slices.Equal(got, Losses{c.loss}) {
			t.Errorf("%q is read as %#v, want %#v", c.text, got, c.loss)
		}
		if got := (Losses{c.loss}).HasAccountsOrUsers(); got != c.asks {
			t.Errorf("HasAccountsOrUsers of %q = %t, want %t", c.text, got, c.asks)
		}
	}
}

func TestOnlyWhatCannotComeBackIsCalledPermanent(t *testing.T) {
	got := Losses{{LostConnectedAccount, 2, true}, {LostConnectedAccount, 1, false}, {LostStoredSecret, 1, false}}.Effects()
	want := []string{"sets aside 2 connected accounts for 7 days", "destroys permanently: 1 connected account, 1 stored secret"}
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
