package raftfsm

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// An entry of Agent.Clients such as gh#repo:acme/* is a pattern. It admits the workloads of one identity provider whose value begins with
// the text before the star, and never a person. Patterns are found in the same index as exact entries, by trying each prefix of a value.

// MaxClientBytes is the length of the longest entry in Agent.Clients.
const MaxClientBytes = 1024

// patternSeparators may precede the star. Without one, repo:acme* would admit the owner acme-evil.
const patternSeparators = "/:"

// IsClientPattern reports whether an entry of Agent.Clients has the form of a pattern.
func IsClientPattern(entry string) bool {
	idp, value, _ := strings.Cut(entry, "#")
	prefix, hasFinalStar := strings.CutSuffix(value, "*")
	endsInSeparator := strings.TrimRight(prefix, patternSeparators) != prefix
	return idp != "" && hasFinalStar && endsInSeparator && !strings.Contains(idp+prefix, "*")
}

// PatternsFor yields the patterns that admit a workload of the provider, the longest first. It leaves out those that would admit
// strangers, because such a pattern may be older than the provider's issuer, or than this rule.
func (p *IdentityProvider) PatternsFor(client string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for end := min(len(client), MaxClientBytes); ; {
			if end = strings.LastIndexAny(client[:end], patternSeparators); end < 0 {
				return
			}
			pattern := NamedClient(p.Name, client[:end+1]+"*")
			if IsClientPattern(pattern) && !p.AdmitsStrangers(pattern) && !yield(pattern) {
				return
			}
		}
	}
}

// AdmitsStrangers reports whether a pattern names no owner although the provider issues tokens to all customers of a platform.
func (p *IdentityProvider) AdmitsStrangers(pattern string) bool {
	owners := ownerClaimsOf(p.Issuer)
	if owners == nil {
		return false
	}
	claim := cmp.Or(p.AgentClaim, "sub")
	_, value, _ := strings.Cut(pattern, "#")
	if claim == "sub" { // these platforms write a subject as NAME:VALUE:NAME:VALUE
		claim, value, _ = strings.Cut(value, ":")
	}
	namesOwner := strings.IndexAny(value, patternSeparators) > 0
	return !namesOwner || !slices.Contains(owners, claim)
}

// ownerClaimsOf returns the claims whose values begin with one customer's name or id, or nil if the issuer is not known to be shared.
// GitHub's job_workflow_ref is not among them, because any repository can call a public workflow.
func ownerClaimsOf(issuer string) []string {
	switch issuer {
	case "https://token.actions.githubusercontent.com":
		return []string{"repo", "repository", "repository_id", "repository_owner", "repository_owner_id", "workflow_ref"}
	case "https://gitlab.com":
		return []string{"project_path", "project_id", "namespace_path", "namespace_id"}
	case "https://agent.buildkite.com", "https://app.terraform.io":
		return []string{"organization"}
	}
	return nil
}

// SuspendedHolderOf names the suspended agent that now matches the callers of an entry of Agent.Clients. Listing the entry in another
// agent would let them call again, because the best match counts: IDP#CLIENT, then CLIENT, and then the longest pattern.
func (v View) SuspendedHolderOf(entry string) (name string, ok bool) {
	if !v.MayHaveStops() {
		return "", false
	}
	idp, value, isQualified := strings.Cut(entry, "#")
	if !isQualified {
		value = entry
	}
	matches := [][]string{{entry, value}}
	for p := range v.IdentityProviders() {
		if !isQualified || p.Name == idp {
			// Look past an unqualified CLIENT entry: some providers' tokens never match one, and so still fall under the pattern.
			matches = append(matches, slices.AppendSeq([]string{entry}, p.PatternsFor(value)))
		}
	}
	for _, entries := range matches {
		if holder, isListed := v.AgentListing(entries); isListed && v.IsAgentSuspended(holder.Name) {
			return holder.Name, true
		}
	}
	return "", false
}
