package permissions

import "github.com/sallyport-gateway/sallyport/raftfsm"

// toolSamples has one tool for each class of an upstream's tools to which every caller has the same access. A few rules for different
// groups give nearly every person an audience of their own, so a report that went through all tools for each audience would cost the
// product of people and tools.
type toolSamples struct {
	// tools has the first tool of each class, in the order of their names.
	tools []*raftfsm.Tool
	// sizes has the number of tools in each class, by the name of its sample.
	sizes map[string]int
	// all has every tool, in the order of their names.
	all []sampledTool
}

type sampledTool struct{ name, sample string }

// samplesAt returns the samples of an upstream. Outside a report on many callers, each tool is its own sample.
func (in Inspector) samplesAt(u *raftfsm.Upstream) *toolSamples {
	if known := in.samples[u.Name]; known != nil {
		return known
	}
	// kind has all that toolAccess learns about a tool.
	type kind struct {
		class     int
		isChanged bool
		own       string // set if the tool is in a class of its own
	}
	s, byKind := &toolSamples{sizes: map[string]int{}}, map[kind]string{}
	for t := range in.View.Tools(u.Name) {
		k := kind{own: t.Name}
		if mayBeHeld := len(t.ListedWithout) > 0; in.toolClasses != nil && !mayBeHeld {
			k = kind{class: in.toolClasses.Of(u.Name, t.Name), isChanged: u.Pin && t.Changed()}
		}
		sample, isKnown := byKind[k]
		if !isKnown {
			sample = t.Name
			byKind[k] = sample
			s.tools = append(s.tools, t)
		}
		s.sizes[sample]++
		s.all = append(s.all, sampledTool{t.Name, sample})
	}
	if in.samples != nil {
		in.samples[u.Name] = s
	}
	return s
}
