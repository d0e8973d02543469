package provider

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// BlockingCredential returns the credential that might stop working if the token in d were revoked at its authorization server now. The
// revocation must wait while that credential is in use, because only some servers are known to revoke one token without the user's others.
func BlockingCredential(view raftfsm.View, d *raftfsm.PendingTokenRevocation, now int64) (credential string, waits bool) {
	if d.Now || For(d.Issuer, d.RevocationURL).RevokesSingly {
		return "", false
	}
	return view.SiblingCredential(d, AffectedClients(d), now)
}

// AffectedClients selects the clients for which a user may lose all tokens when the token in d is revoked.
func AffectedClients(d *raftfsm.PendingTokenRevocation) raftfsm.ClientFilter {
	project := projectNumber(d.ClientID)
	if project == "" || !For(d.Issuer, "").RevokesProject {
		return d.HasClient
	}
	// The issuers may differ, because an upstream that is configured by its endpoints has its token URL as its issuer.
	return func(issuer, clientID string) bool {
		return projectNumber(clientID) == project && For(issuer, "").RevokesProject
	}
}

// projectNumber returns the number of the Cloud project with which a Google client id begins, or "" for another kind of id.
func projectNumber(clientID string) string {
	name, ok := strings.CutSuffix(clientID, ".apps.googleusercontent.com")
	if !ok {
		return ""
	}
	number, _, _ := strings.Cut(name, "-")
	return number
}
