package person

// IsJob reports whether a workload is a job of GitHub Actions or GitLab CI/CD, whose tokens have their repository's id.
func (w *Workload) IsJob() bool { return w.Claim("repository_id") != "" || w.Claim("project_id") != "" }
