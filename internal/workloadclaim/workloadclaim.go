// Package workloadclaim says which claims of a CI job's or a pod's token the gateway keeps, and which of them identify a job. Resources are
// validated by the same rules that tokens meet later.
package workloadclaim

import "slices"

// The claims that every workload has.
const (
	Provider = "provider" // the name of its identity provider
	Subject  = "sub"
)

// Event is GitHub's claim for the event that has started a job.
const Event = "event_name"

// OfPlatforms returns the claims that the gateway keeps of every workload's token that has them. Providers list further ones in
// spec.claims.attributes.
func OfPlatforms() []string {
	return []string{
		// GitHub Actions. The gateway derives repository_name.
		"repository", "repository_name", "repository_id", "repository_owner", "repository_owner_id",
		Event, "workflow_ref", "actor", "run_id",
		// GitLab CI/CD
		"project_path", "project_id", "namespace_path", "namespace_id",
		"ref_protected", "pipeline_source", "ci_config_ref_uri", "user_login", "pipeline_id",
		// Both
		"ref", "ref_type", "environment",
		// Kubernetes, which nests them in the claim kubernetes.io
		"namespace", "pod",
	}
}

// IsKept reports whether a workload can have a claim. attributes is spec.claims.attributes of its identity provider.
func IsKept(name string, attributes []string) bool {
	isInID := name == Provider || name == Subject
	return isInID || slices.Contains(OfPlatforms(), name) || slices.Contains(attributes, name)
}

// JobEntryProblem says why an entry of spec.admins with these claims is too wide to give a role to a job, or returns "". The text continues
// a sentence whose subject is the entry.
//
// A job's sub proves neither its repository nor its branch. It has the repository's name, which can change hands, and GitHub gives one sub
// to all branches that name an environment. Any branch can do that unless the environment is protected, which GitHub's tokens do not show.
func JobEntryProblem(role string, claims map[string]string) string {
	if claims["repository_id"] == "" && claims["project_id"] == "" {
		return "could match the jobs of strangers, because names change hands: add repository_id (GitHub) or project_id (GitLab), " +
			"or name the sub of another platform's workload"
	}
	// GitHub sets ref_protected for any rule about a branch, even one that lets everybody push.
	isProtectedAtGitLab := claims["project_id"] != "" && claims["ref_protected"] == "true"
	if role != "viewer" && claims["ref"] == "" && !isProtectedAtGitLab {
		return "would give the role " + role + " to anybody who can push a branch, whose jobs can also name an environment: " +
			"add ref and protect that branch, or at GitLab add ref_protected=true"
	}
	return ""
}
