package credential

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

func TestTokenFailureIsDescribedInOneSentence(t *testing.T) {
	answer := &tokenclient.Error{Outcome: tokenclient.Refused, Status: 400, Code: "invalid_scope", Description: "No"}
	refused := tokenRequestError{"URL", answer}
	unsent := &tokenclient.Error{Outcome: tokenclient.NotSent, Err: errors.New("no such host")}
	for _, test := range []struct {
		err  error
		want string
	}{
		{advisedError{refused, "check it"}, `the token endpoint URL refused the request (status 400, invalid_scope, "No"); check it`},
		{tokenRequestError{"URL", unsent}, "no request could be sent to the token endpoint URL (no such host)"},
		{&tokenclient.Error{Status: 500}, "the token endpoint gave no usable answer (status 500)"},
		{errors.New("the issuer has no metadata"), "the issuer has no metadata"},
	} {
		if got := describeTokenFailure(test.err); got != test.want {
			t.Errorf("the problem is %q, want %q", got, test.want)
		}
	}
}
