package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// workloadAdminProblem returns what is wrong with an entry of spec.admins that names workloads, or "".
func (s *IdentityProviderSpec) workloadAdminProblem(role, entry string) string {
	claims, err := raftfsm.ParseWorkloadEntry(entry)
	if err != nil {
		return err.Error()
	}
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		if !workloadclaim.IsKept(name, s.Claims.Attributes) {
			return fmt.Sprintf("names the claim %q, which the gateway does not keep: correct it, or list it in spec.claims.attributes", name)
		}
		if problem := ClaimValueProblem(claims[name]); problem != "" {
			return problem
		}
	}
	if mayNameJobs(claims) {
		if problem := workloadclaim.JobEntryProblem(role, claims); problem != "" {
			return problem
		}
	}
	return cmp.Or(jobClaimsProblem(claims), Claims(claims).RefProblem())
}

// jobClaimsProblem finds the values that no job of the entry's platform has.
func jobClaimsProblem(claims map[string]string) string {
	for _, name := range []string{"repository_id", "project_id"} {
		if strings.Contains(claims[name], "/") {
			return fmt.Sprintf("has the name %q as its %s, which never matches: write the numeric id", claims[name], name)
		}
	}
	ref := claims["ref"]
	if claims["repository_id"] != "" && ref != "" && !strings.HasPrefix(ref, "refs/") {
		return fmt.Sprintf("has the ref %q, which never matches at GitHub: write ref=refs/heads/%s", ref, ref)
	}
	if branch, isFull := strings.CutPrefix(ref, "refs/heads/"); isFull && claims["project_id"] != "" {
		return fmt.Sprintf("has the ref %q, which never matches at GitLab: write ref=%s&ref_type=branch", ref, branch)
	}
	return ""
}

// mayNameJobs is false only for an entry whose sub does not look like that of a job at GitHub or GitLab. Both let their customers choose
// another form of sub, so a job's token meets the same rule when it is matched.
func mayNameJobs(claims map[string]string) bool {
	subject := claims[workloadclaim.Subject]
	firstClaim, _, _ := strings.Cut(subject, ":")
	isJobsSubject := slices.Contains([]string{"repo", "repository_id", "repository_owner", "project_path", "project_id"}, firstClaim)
	return subject == "" || isJobsSubject || claims["repository_id"] != "" || claims["project_id"] != ""
}
