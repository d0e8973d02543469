package credential

import (
	"errors"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

// Question holds the parameters that a new authorization request needs after a refusal. Without them, the server would silently issue the
// same insufficient token again.
type Question struct {
	// Scopes are requested in addition to the upstream's usual scopes.
	Scopes []string
	// Prompt is login or consent (OpenID Connect Core section 3.1.2.1), or empty.
	Prompt string
	// Claims is the claims parameter (OpenID Connect Core section 5.5), which can demand a second factor. It may be empty.
	Claims string
}

// QuestionOf returns the parameters for the user's next authorization request, based on the token endpoint's refusal that err wraps.
func QuestionOf(err error) Question {
	var failed *tokenclient.Error
	switch {
	case !errors.As(err, &failed):
		return Question{}
	case failed.Claims != "": // the server has named exactly what is missing
		return Question{Claims: failed.Claims}
	case failed.Consent:
		return Question{Prompt: "consent"}
	default:
		return Question{Prompt: "login"}
	}
}
