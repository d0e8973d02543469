package policy

import "github.com/sallyport-gateway/sallyport/raftfsm"

// Version is the policies, roles and upstream labels of one view of the state. The zero value stands for the current ones.
type Version struct{ compiled *compiled }

// Current returns the current policies, and a view of the state that holds exactly those. It compiles them first if they have changed.
func (e *Engine) Current() (Version, raftfsm.View) {
	view := e.source.Read()
	if c := e.current.Load(); c.isOf(view) {
		return Version{c}, view
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	view = e.source.Read()
	c := e.current.Load()
	if !c.hasRulesOf(view) {
		c = compile(view, e.parsed())
	} else if c.toolsWatch.Fired() {
		c = c.at(view)
	}
	e.current.Store(c)
	return Version{c}, view
}

// At compiles the policies of another view, such as a draft. It parses only those that v does not have.
func (v Version) At(view raftfsm.View) Version { return Version{compile(view, v.compiled.parsed)} }

// isOf reports whether c is the snapshot of a view that has already been read. c may be nil.
func (c *compiled) isOf(v raftfsm.View) bool { return c.hasRulesOf(v) && !c.toolsWatch.Fired() }

// hasRulesOf is isOf without regard to tools.
func (c *compiled) hasRulesOf(v raftfsm.View) bool {
	return c != nil && c.index <= v.Index() && !c.hasChanged()
}

// load returns the compiled policies of a version. The zero version is the current one.
func (e *Engine) load(version Version) *compiled {
	if version.compiled == nil {
		version, _ = e.Current()
	}
	return version.compiled
}
