package people

import "time"

func (w *world) moveIssuer(to string) bool {
	if w.issuer == to {
		return false
	}
	w.setIssuer(to)
	w.applyProviders()
	return true
}

func (w *world) moveUpstream(to string) bool {
	if w.mailPath == to {
		return false
	}
	w.mailPath = to
	w.applyUpstreams()
	return true
}

func (w *world) editIssuer(s step) bool   { return w.moveIssuer(s.arguments["to"]) }
func (w *world) undoIssuer(step) bool     { return w.moveIssuer(rightPath) }
func (w *world) editUpstream(s step) bool { return w.moveUpstream(s.arguments["to"]) }
func (w *world) undoUpstream(step) bool   { return w.moveUpstream(rightPath) }

func (w *world) editSecret(step) bool {
	w.secret++
	w.applyProviders()
	return true
}

func (w *world) editScopes(step) bool {
	w.offline = true
	w.applyProviders()
	return true
}

func (w *world) editClaims(step) bool {
	w.claimsEdits++
	w.applyProviders()
	return true
}

func (w *world) editUserClaim(s step) bool {
	w.userClaim = map[string]string{"sub": "oid", "oid": "sub"}[w.userClaim]
	return w.editClaims(s)
}

func (w *world) editGrace(s step) bool {
	w.grace = must(time.ParseDuration(s.arguments["grace"]))
	w.applyProviders()
	return true
}

// pruneAgents applies the unchanged files of a pipeline, which lack the built-in agent.
func (w *world) pruneAgents(step) bool {
	w.apply(append(fixedAgents(), w.scriptsAgent())...)
	return true
}
