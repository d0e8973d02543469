package resources

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestChoosingACustomAgentClaimMakesClientIDsSpecificToTheProvider(t *testing.T) {
	repository := raftfsm.IdentityProvider{Issuer: "https://a.example", AgentClaim: "repository"}
	named, elsewhere, plain := repository, repository, repository
	named.NamedClients = true
	elsewhere.Issuer = "https://b.example"
	plain.AgentClaim = ""
	for name, test := range map[string]struct {
		next, old *raftfsm.IdentityProvider
		want      bool
	}{
		"new":                         {&repository, nil, true},
		"new, OAuth clients":          {&plain, nil, false},
		"from before":                 {&repository, &repository, false},
		"from before, another issuer": {&elsewhere, &repository, true},
		"from before, another claim":  {&repository, &plain, true},
		"not from before":             {&repository, &named, true},
		"OAuth clients from now on":   {&plain, &named, false},
	} {
		if got := NamesClients(test.next, test.old); got != test.want {
			t.Errorf("%s: NamesClients = %t, want %t", name, got, test.want)
		}
	}
}
