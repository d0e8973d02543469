package policy

import "github.com/sallyport-gateway/sallyport/raftfsm"

// namedGroups is the set of groups in the rules. Redactions and checks change without a new compilation, so it holds their versions.
type namedGroups struct {
	redactions, checks raftfsm.Watch
	groups             map[string]bool
}

// NamesGroup reports whether a current policy, role, redaction or check names a group, which is given as IDP#NAME. Rules on trial count.
// A policy that cannot be parsed may name any group.
func (e *Engine) NamesGroup(group string) bool {
	version, view := e.Current()
	c := version.compiled
	named := c.namedGroups.Load()
	if named == nil || named.redactions != view.WatchRedactions() || named.checks != view.WatchChecks() {
		named = c.findNamedGroups(view)
		c.namedGroups.Store(named)
	}
	return named.groups[group] || c.broken != nil
}

func (c *compiled) findNamedGroups(view raftfsm.View) *namedGroups {
	named := &namedGroups{view.WatchRedactions(), view.WatchChecks(), map[string]bool{}}
	add := func(groups ...string) {
		for _, group := range groups {
			named.groups[group] = true
		}
	}
	for _, list := range c.parsed {
		for _, s := range list {
			for _, uid := range s.allEntities {
				if uid.Type == typeGroup {
					add(string(uid.ID))
				}
			}
		}
	}
	for r := range view.Roles() {
		add(r.Groups...)
	}
	for r := range view.Redactions() {
		add(r.Groups...)
	}
	for check := range view.Checks() {
		add(check.Groups...)
	}
	return named
}
