package credential

import (
	"errors"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// RefusalOf returns the token endpoint's answer behind a failure to get a credential, or "". The text is masked, and only for operators.
func RefusalOf(err error) string {
	if failed, ok := errors.AsType[*tokenclient.Error](err); ok && failed.Status != 0 {
		return err.Error()
	}
	if failed, ok := errors.AsType[*refreshError](err); ok {
		return failed.problem
	}
	return ""
}

// refreshError is the failure of a call whose account could not be refreshed. The refresh may have run earlier, or on another node.
type refreshError struct {
	error
	problem string
}

func (e *refreshError) Unwrap() error { return e.error }

// withRefreshProblem attaches the failed refresh, if any, that has left a call without the credential c, which may be nil.
func withRefreshProblem(err error, view raftfsm.View, u *raftfsm.Upstream, user string, c *raftfsm.Credential) error {
	if source := u.Source(); source == raftfsm.SourceExchange {
		c, _ = identityOf(view, user)
	} else if !source.IsOAuthAccount() {
		return err
	}
	if c == nil || c.Problem == "" || c.State == raftfsm.CredentialRevoked || c.State == raftfsm.CredentialAside {
		return err
	}
	return &refreshError{err, c.Problem}
}
