package provider

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRevocationAffectsAllClientsOfAGoogleProject(t *testing.T) {
	const google, other, suffix = "https://accounts.google.com", "https://login.example", ".apps.googleusercontent.com"
	for name, c := range map[string]struct {
		revokedAt, issuer, client string
		want                      bool
	}{
		"the same client":               {google, google, "42-calendar" + suffix, true},
		"the same project":              {google, google, "42-signin" + suffix, true},
		"an id of the old form":         {google, google, "42" + suffix, true},
		"configured by endpoints":       {google, "https://oauth2.googleapis.com/token", "42-drive" + suffix, true},
		"another project":               {google, google, "421-signin" + suffix, false},
		"an id that is not Google's":    {google, google, "42-signin", false},
		"a server that imitates the id": {google, other, "42-calendar" + suffix, false},
		"revoked at such a server":      {other, google, "42-calendar" + suffix, false},
		"the same client elsewhere":     {other, other, "42-calendar" + suffix, true},
		"another client elsewhere":      {other, other, "42-signin" + suffix, false},
	} {
		d := &raftfsm.PendingTokenRevocation{Issuer: c.revokedAt, ClientID: "42-calendar" + suffix}
		if got := AffectedClients(d)(c.issuer, c.client); got != c.want {
			t.Errorf("%s: the client is affected = %t, want %t", name, got, c.want)
		}
	}
}
