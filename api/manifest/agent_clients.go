package manifest

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxClient = raftfsm.MaxClientBytes

// strayStarProblem reports an entry of an agent's clients that has a star but is no pattern.
func strayStarProblem(entry string) string {
	if !strings.Contains(entry, "*") || raftfsm.IsClientPattern(entry) {
		return ""
	}
	return "has a * that matches nothing: a pattern begins with its identity provider and ends in /* or :*, such as gh#repo:acme/*"
}

// ClientPatternProblem says why an entry of an agent's clients is refused as a pattern, or returns "".
func ClientPatternProblem(v raftfsm.View, entry string) string {
	name, _, _ := strings.Cut(entry, "#")
	if p, ok := v.IdentityProvider(name); ok && raftfsm.IsClientPattern(entry) && p.AdmitsStrangers(entry) {
		return "would admit strangers, because " + p.Issuer + " issues tokens to all its customers: name your organization before " +
			"the *, as in repo:acme/* at GitHub or project_path:acme/* at GitLab"
	}
	return strayStarProblem(entry)
}

// ClientProblems returns the patterns in the agent's clients that do not fit their identity providers in v.
func (a *Agent) ClientProblems(v raftfsm.View) (p Problems) {
	for i, entry := range a.Spec.Clients {
		if problem := ClientPatternProblem(v, entry); problem != "" {
			p.add(fmt.Sprint("/spec/clients/", i), "%s", problem)
		}
	}
	return p
}
