package cli

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestCredentialTryOnceCommandPrintsHowManyRefreshTokensItWillTry(t *testing.T) {
	answerWith(t, wire.RefreshTrials{Accounts: []wire.AccountSurvival{
		{Upstream: "@corp", Reconnect: 1, Triable: 1}, {Upstream: "crm", Continue: 1, Reconnect: 2, Triable: 2}, {Upstream: "wiki", Continue: 3},
	}})
	want := "sign-ins at corp with a refresh token to try: 1\naccounts at crm with a refresh token to try: 2\n" + trialPrice
	if status, _, errOut := sallyport(t, "", "credential", "try-once", "--yes"); status != 0 || !strings.Contains(errOut, want) {
		t.Errorf("exit %d with %q, want 0 and %q", status, errOut, want)
	}
}
