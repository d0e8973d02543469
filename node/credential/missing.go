package credential

import (
	"errors"
	"fmt"
)

// ErrNeedsOperator marks an ErrNoCredential that lasts until an operator acts, so that callers are not advised to try again.
var ErrNeedsOperator = errors.New("an operator must act")

// needsOperatorError adds ErrNeedsOperator to an error without changing its text.
type needsOperatorError struct{ error }

func (e needsOperatorError) Unwrap() []error { return []error{e.error, ErrNeedsOperator} }

// noCredentialError matches ErrNoCredential without repeating its text, because callers and auditors read the message as it is.
type noCredentialError struct{ error }

func (e noCredentialError) Unwrap() []error { return []error{e.error, ErrNoCredential} }

// errUnusable returns an ErrNoCredential that names the upstream. why is a clause, and may end with a remedy.
func errUnusable(upstream, why string) error {
	return noCredentialError{fmt.Errorf("%s cannot be used, because %s", upstream, why)}
}
