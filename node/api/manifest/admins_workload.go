package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// workloadAdminProblem returns what is wrong with an entry of spec.admins that names workloads, or "".
func (s *IdentityProviderSpec) workloadAdminProblem(role, entry string) string {
	claims, err := raftfsm.ParseWorkloadEntry(entry)
	if err != nil {
		return err.Error()
	}
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		if !person.IsKeptClaim(name, s.Claims.Attributes) {
			return fmt.Sprintf("names the claim %q, which the gateway does not keep: correct it, or list it in spec.claims.attributes", name)
		}
		if problem := ClaimValueProblem(claims[name]); problem != "" {
			return problem
		}
	}
	if mayNameJobs(claims) {
		if problem := person.JobEntryProblem(role, claims); problem != "" {
			return problem
		}
	}
	return Claims(claims).RefProblem()
}

// mayNameJobs is false only for an entry whose sub does not look like that of a job at GitHub or GitLab. Both let their customers choose
// another form of sub, so a job's token meets the same rule when it is matched.
func mayNameJobs(claims map[string]string) bool {
	subject := claims[person.ClaimSubject]
	firstClaim, _, _ := strings.Cut(subject, ":")
	isJobsSubject := slices.Contains([]string{"repo", "repository_id", "repository_owner", "project_path", "project_id"}, firstClaim)
	return subject == "" || isJobsSubject || claims["repository_id"] != "" || claims["project_id"] != ""
}
