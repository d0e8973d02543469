package identity

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// readWorkload reads the claims of a machine's token.
func readWorkload(p *raftfsm.IdentityProvider, t *issuer.Token) *person.Workload {
	claims := readClaims(t, slices.Concat(workloadclaim.OfPlatforms(), p.Attributes))
	if _, isPod := t.Claims["kubernetes.io"]; isPod {
		claims = withEntry(claims, "namespace", t.String("kubernetes.io.namespace"))
		claims = withEntry(claims, "pod", t.String("kubernetes.io.pod.name"))
	}
	return newWorkload(p, cmp.Or(t.Subject, clientOf(p, t)), claims)
}

// newWorkload modifies claims. It leaves out a claim whose value is unusable, so that rules treat it as unknown.
func newWorkload(p *raftfsm.IdentityProvider, subject string, claims map[string]string) *person.Workload {
	if _, name, ok := strings.Cut(claims["repository"], "/"); ok { // GitHub's tools take the owner and the name apart
		claims["repository_name"] = name
	}
	maps.DeleteFunc(claims, func(name, value string) bool {
		return value == unreadable || name == workloadclaim.Provider || name == workloadclaim.Subject
	})
	return person.NewWorkload(raftfsm.NamedClient(p.Name, subject), claims, p.Attributes)
}

// AssumeWorkload returns the workload that a call would have with a token of these claims, or nil if there is neither an id nor a claim.
// id is PROVIDER#SUB. Without it, the provider is the first one that the agent's clients name.
func AssumeWorkload(view raftfsm.View, agent, id string, claims map[string]string) *person.Workload {
	if id == "" && len(claims) == 0 {
		return nil
	}
	name, subject, _ := strings.Cut(id, "#")
	name = cmp.Or(name, claims[workloadclaim.Provider], firstProviderOf(view.AgentOrEmpty(agent)))
	p, exists := view.IdentityProvider(name)
	if !exists {
		p = &raftfsm.IdentityProvider{Name: name}
	}
	kept := map[string]string{}
	for claim, value := range claims {
		if workloadclaim.IsKept(claim, p.Attributes) {
			kept[claim] = value
		}
	}
	return newWorkload(p, cmp.Or(subject, claims[workloadclaim.Subject]), kept)
}

func firstProviderOf(agent *raftfsm.Agent) string {
	for _, entry := range agent.Clients {
		if provider, _, isQualified := strings.Cut(entry, "#"); isQualified {
			return provider
		}
	}
	return ""
}

// UnkeptClaimProblem says why no workload can have a claim, or returns "".
func UnkeptClaimProblem(view raftfsm.View, name string) string {
	isKept := workloadclaim.IsKept(name, nil)
	for p := range view.IdentityProviders() {
		isKept = isKept || workloadclaim.IsKept(name, p.Attributes)
	}
	if isKept {
		return ""
	}
	return "the gateway keeps no claim " + name + " of a workload's token: check the spelling, or list it in spec.claims.attributes " +
		"of the identity provider"
}
