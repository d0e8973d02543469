package operations

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// connectorRisks reports the shared accounts that were connected by somebody who has left. Such an account keeps working, but it may be
// the leaver's own, or they may know its password.
func connectorRisks(v raftfsm.View) (risks []wire.Risk) {
	for c := range v.CredentialsOf(raftfsm.SubjectAccount) {
		if c.State != raftfsm.CredentialActive || !mayHaveLeft(v, c.ConnectedBy) {
			continue
		}
		risks = append(risks, wire.Risk{
			Kind: "accounts", Subject: "upstream/" + c.Upstream,
			Message: fmt.Sprintf("its shared account was connected by %s, whose access has ended, and may be their own account", c.ConnectedBy),
			Remedy:  "Connect an account that the company controls at " + credential.ConnectPage(v, c.Upstream),
		})
	}
	return risks
}

func mayHaveLeft(v raftfsm.View, user string) bool {
	u, ok := v.User(user)
	if !ok || v.StandingOf(u).IsBlocked {
		return true
	}
	_, isProvisioned := v.SCIMUserOf(user) // otherwise the provider's refusal is the only news of a departure
	return u.RevokedIndex > u.GrantIndex || (!isProvisioned && v.RefusedTime(u) != 0 && !u.RefusalIsDemand)
}
