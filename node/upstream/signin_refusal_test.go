package upstream

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/node/upstream/provider"
	"github.com/sallyport-gateway/sallyport/node/upstream/tokenclient"
)

func TestInvalidGrantErrorCountsAsARejectionOfTheUserUnlessItOnlyReportsExpiry(t *testing.T) {
	for description, want := range map[string]bool{
		"":                     true,
		"grant does not exist": true,
		"The refresh token is invalid or expired.":                            true,
		"Token has been expired or revoked.":                                  true,
		"Offline user session not found":                                      true,
		"AADSTS50057: The user account is disabled.":                          true,
		"AADSTS50173: The provided grant has expired due to it being revoked": true,

		"AADSTS70043: The refresh token has expired or is invalid due to sign-in frequency checks": false,
		"AADSTS700082: The refresh token has expired due to inactivity.":                           false,
		"reauth related error (invalid_rapt)":                                                      false,
		"Offline session not active":                                                               false,
		"Token is not active":                                                                      false,
		"Refresh token expired":                                                                    false,
	} {
		if got := refusesUser(&tokenclient.Error{Verdict: provider.InvalidToken, Code: "invalid_grant", Description: description}); got != want {
			t.Errorf("%q refuses the user: %t, want %t", description, got, want)
		}
	}
	for _, other := range []*tokenclient.Error{
		{Verdict: provider.InvalidToken, Code: "interaction_required"},
		{Verdict: provider.InvalidClient, Code: "invalid_client"},
		{Verdict: provider.UnknownEffect, Code: "invalid_grant", Status: 500},
	} {
		if refusesUser(other) {
			t.Errorf("%+v refuses the user, want it not to", *other)
		}
	}
}
