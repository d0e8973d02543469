package upstream

import "fmt"

// noCredentialError matches ErrNoCredential without repeating its text, because callers and auditors read the message as it is.
type noCredentialError struct{ error }

func (e noCredentialError) Unwrap() []error { return []error{e.error, ErrNoCredential} }

// errUnusable returns an ErrNoCredential that names the upstream. why is a clause, and may end with a remedy.
func errUnusable(upstream, why string) error {
	return noCredentialError{fmt.Errorf("%s cannot be used, because %s", upstream, why)}
}
