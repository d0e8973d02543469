package upstream

import (
	"errors"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/upstream/provider"
	"github.com/sallyport-gateway/sallyport/node/upstream/tokenclient"
)

// mereExpiry matches the error descriptions that give a sign-in's age as the only reason. The word "expired" is not enough: leavers get
// Okta's "invalid or expired" and Google's "expired or revoked". If a provider changes its words, its users only sign in sooner.
var mereExpiry = regexp.MustCompile(strings.Join([]string{
	`\bAADSTS(70008|700082)\b`,     // Entra ID: inactivity
	`\bAADSTS(70043|700084)\b`,     // Entra ID: the sign-in frequency, or a fixed lifetime
	`\bAADSTS50078\b`,              // Entra ID: the age of the second factor
	`\binvalid_rapt\b`,             // Google: the session length
	`^Offline session not active$`, // Keycloak: inactivity
	`^Token is not active$`,        // Keycloak: a fixed lifetime
	`(?i:^(the )?refresh token (has |is )?expired\.?$)`,
}, "|"))

// refusesUser reports whether the failed refresh of a sign-in may mean that its user has left.
func refusesUser(err error) bool {
	failed, ok := errors.AsType[*tokenclient.Error](err)
	return ok && failed.Verdict == provider.InvalidToken && failed.Code == "invalid_grant" && !mereExpiry.MatchString(failed.Description)
}
