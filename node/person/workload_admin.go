package person

// IsJob reports whether a workload is a job of GitHub Actions or GitLab CI/CD, whose tokens have their repository's id.
func (w *Workload) IsJob() bool { return w.Claim("repository_id") != "" || w.Claim("project_id") != "" }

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
