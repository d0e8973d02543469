package usage

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// maxCallers limits the users, and the agents, that a node remembers. Release 0.4.0 cannot open a file with a map above 131,072 entries.
	maxCallers = 120_000
	// maxUserID is the length of the longest user id that the admin API accepts.
	maxUserID = 320
	// maxRoutes limits the combinations of agent and upstream of one user, because a caller can invent upstreams.
	maxRoutes = 64
	// foldedRoute takes the calls for whose agent and upstream there is no room.
	foldedRoute = math.MaxUint8
	// lastCallLifetime is how long the time of a caller's last call is kept.
	lastCallLifetime = 90 * 24 * time.Hour
)

// people holds the counts per user. They have limits of their own, so that users never crowd out agents and tools. They hold only ids:
// names and groups are looked up for each query, so an erasure has nothing to remove here.
type people struct {
	Users map[string]*userCounts `cbor:"users"` // by id, with its JSON escapes
	// AgentsLastCall holds the time of each agent's last allowed call, in Unix seconds.
	AgentsLastCall map[string]*int64 `cbor:"agentsLastCall"`
	// FullTime is the time of the last call whose user or agent exceeded maxCallers.
	FullTime int64    `cbor:"fullTime"`
	Backlog  *backlog `cbor:"backlog"`
}

type userCounts struct {
	_        struct{}      `cbor:",toarray"`
	LastCall int64         // the last allowed call, in Unix seconds
	Routes   []string      // keys without a tool
	Cells    [3][]userCell // for each period
}

// userCell counts a user's calls on one route in one interval. It has no durations, because a node may hold two million cells.
type userCell struct {
	_                              struct{} `cbor:",toarray"`
	Interval                       uint32
	Route                          uint8 // an index into Routes, or foldedRoute
	Allowed, Denied, Asked, Failed uint32
}

// userTally describes the userCells of one interval.
type userTally struct {
	Cells int `cbor:"cells"`
	// Examined is the number of calls that were searched for a user. The interval has more if an older release counted some.
	Examined uint64 `cbor:"examined"`
	// Overflowed is set if a user's call found no room.
	Overflowed bool `cbor:"overflowed"`
}

func newPeople() *people {
	return &people{Users: map[string]*userCounts{}, AgentsLastCall: map[string]*int64{}}
}

// countUser adds the figures of a record to its user.
func (s *state) countUser(e *entry, add *Figures, now time.Time) {
	isFuture := e.time.After(now.Add(24 * time.Hour)) // a wrong clock must not hide all later calls
	if add.isEmpty() || isFuture {
		return
	}
	user := callerIn(s.People, s.People.Users, e.user, e.time)
	if add.Allowed > 0 {
		if last := callerIn(s.People, s.People.AgentsLastCall, e.agent, e.time); last != nil {
			*last = max(*last, e.time.Unix())
		}
		if user != nil {
			user.LastCall = max(user.LastCall, e.time.Unix())
		}
	}
	s.key = append(append(append(s.key[:0], e.agent...), separator...), e.upstream...)
	for ring := range s.Rings {
		in := s.intervalAt(ring, e.time, now)
		if in == nil {
			continue
		}
		in.Users.Examined += add.Calls()
		if len(e.user) > 0 && (user == nil || !user.add(ring, in, s.key, add)) {
			in.Users.Overflowed = true
		}
	}
}

// callerIn finds or adds the entry of a caller. It returns nil if the name is empty or there is no room.
func callerIn[T any](p *people, callers map[string]*T, name []byte, at time.Time) *T {
	found := callers[string(name)]
	switch {
	case found != nil, len(name) == 0:
	case len(callers) >= maxCallers, len(name) > maxUserID:
		p.FullTime = max(p.FullTime, at.Unix())
	default:
		found = new(T)
		callers[string(name)] = found
	}
	return found
}

// add counts figures, and reports whether there was room. Once an interval is half full, new cells lose their route.
func (u *userCounts) add(ring int, in *interval, key []byte, f *Figures) bool {
	limit := Periods()[ring].maxUserCells
	route := slices.IndexFunc(u.Routes, func(known string) bool { return known == string(key) })
	if route < 0 && in.Users.Cells < limit/2 && len(u.Routes) < maxRoutes && len(key) <= maxName {
		route = len(u.Routes)
		u.Routes = append(u.Routes, string(key))
	}
	var cell *userCell
	if route >= 0 {
		cell = u.cell(ring, in, uint8(route), limit/2)
	}
	if cell == nil {
		cell = u.cell(ring, in, foldedRoute, limit)
	}
	if cell == nil {
		return false
	}
	sum := func(count uint32, more uint64) uint32 { return uint32(min(uint64(count)+more, math.MaxUint32)) }
	cell.Allowed = sum(cell.Allowed, f.Allowed)
	cell.Denied = sum(cell.Denied, f.Denied)
	cell.Asked = sum(cell.Asked, f.Asked)
	cell.Failed = sum(cell.Failed, f.Failed)
	return true
}

// cell finds a cell, or adds it if the interval has fewer than limit.
func (u *userCounts) cell(ring int, in *interval, route uint8, limit int) *userCell {
	cells := u.Cells[ring]
	for i, c := range slices.Backward(cells) {
		if int64(c.Interval) == in.Number && c.Route == route {
			return &cells[i]
		}
	}
	if in.Users.Cells >= limit {
		return nil
	}
	in.Users.Cells++
	u.Cells[ring] = append(cells, userCell{Interval: uint32(in.Number), Route: route})
	return &u.Cells[ring][len(cells)]
}

// prune forgets the counts and the callers that no query can reach any more. It reports whether the file should be rewritten for that.
func (p *people) prune(now time.Time) (changed bool) {
	oldest := now.Add(-lastCallLifetime).Unix()
	maps.DeleteFunc(p.AgentsLastCall, func(_ string, last *int64) bool { return *last < oldest })
	for id, u := range p.Users {
		days := len(u.Cells[2])
		u.prune(now)
		changed = changed || len(u.Cells[2]) < days
		if u.LastCall < oldest && len(u.Cells[0])+len(u.Cells[1])+len(u.Cells[2]) == 0 {
			delete(p.Users, id)
			changed = true
		}
	}
	return changed
}

func (u *userCounts) prune(now time.Time) {
	var routes []string
	for ring, p := range Periods() {
		first := p.number(p.Start(now))
		cells := slices.DeleteFunc(u.Cells[ring], func(c userCell) bool { return int64(c.Interval) < first })
		if len(cells) <= cap(cells)/2 {
			cells = append([]userCell(nil), cells...) // otherwise each user would keep the memory of their busiest hour
		}
		u.Cells[ring] = cells
		for i, c := range cells {
			if c.Route == foldedRoute {
				continue
			}
			if !slices.Contains(routes, u.Routes[c.Route]) {
				routes = append(routes, u.Routes[c.Route])
			}
			cells[i].Route = uint8(slices.Index(routes, u.Routes[c.Route]))
		}
	}
	u.Routes = routes
}
