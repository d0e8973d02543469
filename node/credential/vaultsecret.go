package credential

import (
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const withdrawnMessage = "its secret was deleted in Vault or removed from secretPaths"

// checkWithdrawn refuses an upstream whose secret is no longer available from Vault. Agents see the error, so it omits the path.
func checkWithdrawn(u *raftfsm.Upstream) error {
	if !u.SecretWithdrawn() {
		return nil
	}
	return needsOperatorError{errUnusable(u.Name, withdrawnMessage)}
}
