package permissions

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ReachFinder finds the upstreams that grantees may use. It examines each upstream once for all whom its rules treat alike.
type ReachFinder struct {
	inspector Inspector
	isUsable  map[audienceAt]bool
}

// NewReachFinder returns a ReachFinder for one report.
func (in Inspector) NewReachFinder() ReachFinder {
	return ReachFinder{in.forManyCallers(), map[audienceAt]bool{}}
}

// Upstreams names the upstreams on which a grantee may use anything.
func (f ReachFinder) Upstreams(g wire.Grantee) []string {
	s, names := f.inspector.subject(g), []string{}
	if s.isBarred {
		return names
	}
	for u := range f.inspector.upstreamsOf(s) {
		if f.mayUse(s, u) {
			names = append(names, u.Name)
		}
	}
	return names
}

func (f ReachFinder) mayUse(s *subject, u *raftfsm.Upstream) bool {
	audience, isShared := s.survey.Audience(u.Name)
	if !isShared {
		return f.inspector.mayUse(s, u)
	}
	key := audienceAt{upstream: u.Name, audience: audience}
	isUsable, isKnown := f.isUsable[key]
	if !isKnown {
		isUsable = f.inspector.mayUse(s, u)
		f.isUsable[key] = isUsable
	}
	return isUsable
}
