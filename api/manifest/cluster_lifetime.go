package manifest

import "time"

// editorRefreshMargin is the remaining lifetime at which VS Code refreshes a token. It applies the same test to the new token at once.
const editorRefreshMargin = 5 * time.Minute

// LifetimeProblem describes the harm that the lifetime of access tokens does, or returns "" if it does none.
func (c *Cluster) LifetimeProblem() string {
	lifetime := time.Duration(c.Spec.AccessTokenLifetime).Truncate(time.Second) // as in expires_in
	if lifetime == 0 || lifetime > editorRefreshMargin {
		return ""
	}
	return "with an accessTokenLifetime of 5m or less, VS Code refreshes its token in an endless loop, and each refresh writes to the cluster"
}

// Notes returns the warnings that a strict change may have. A short lifetime is a sound choice where nobody uses VS Code.
func (c *Cluster) Notes() []string {
	if problem := c.LifetimeProblem(); problem != "" {
		return []string{problem + ": use the default, since revocations do not wait for tokens to expire"}
	}
	return nil
}
