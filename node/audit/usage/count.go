package usage

import (
	"iter"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// Period is a span of time that ends with the current interval. Intervals begin at multiples of Step, in UTC.
type Period struct {
	Name         string
	Step         time.Duration
	Intervals    int
	ring         int // the index in state.Rings
	maxKeys      int // the number of combinations of agent, upstream and tool that an interval counts apart
	maxUserCells int // the number of userCells in an interval
}

// Periods returns the periods for which totals are kept, the shortest first.
func Periods() [3]Period {
	return [3]Period{
		{Name: "1h", Step: time.Minute, Intervals: 60, ring: 0, maxKeys: 500, maxUserCells: 4000},
		{Name: "24h", Step: time.Hour, Intervals: 24, ring: 1, maxKeys: 2000, maxUserCells: 16_000},
		{Name: "30d", Step: 24 * time.Hour, Intervals: 30, ring: 2, maxKeys: 6000, maxUserCells: 50_000},
	}
}

// QueryPeriods returns the periods that a Query can name, the shortest first. The week is the end of the month's ring.
func QueryPeriods() []Period {
	kept := Periods()
	week := kept[2]
	week.Name, week.Intervals = "7d", 7
	return []Period{kept[0], kept[1], week, kept[2]}
}

// number returns the number of the interval that contains t, counted from the Unix epoch.
func (p Period) number(t time.Time) int64 { return t.Unix() / int64(p.Step/time.Second) }

// Start returns the beginning of the period that ends with the interval of now.
func (p Period) Start(now time.Time) time.Time {
	return now.UTC().Truncate(p.Step).Add(-time.Duration(p.Intervals-1) * p.Step)
}

const (
	// A key is an agent, an upstream and a tool with their JSON escapes, so no name contains separator or equals other.
	separator = "\n"
	other     = "\t" // replaces a name for which the interval has no room
	// maxName limits the bytes of a name in a key. MCP recommends at most 128 characters for a tool.
	maxName = 128
	// An agent's tools can take only this fraction of an interval's keys, because a caller can invent names.
	agentShare = 5
	// maxOpen limits the calls that are remembered until their outcome.
	maxOpen = 1 << 16
)

// state is the content of the file.
type state struct {
	Position audit.Position `cbor:"position"` // all records before it are counted
	// Rings holds the intervals of each period, at their number modulo the length. One more than the period has is for a clock that is ahead.
	Rings [3][]interval `cbor:"rings"`
	Open  openCalls     `cbor:"open"`
	// People is absent from a file that a release up to 0.4.0 has written.
	People *people `cbor:"people"`
	// Copied takes the place of Position in the totals of absent nodes. It says how far each node's copy is counted.
	Copied map[string]audit.Progress `cbor:"copied,omitempty"`
	// Gap says which part of the log could not be read, and GapTime when that was noticed.
	Gap     string `cbor:"gap"`
	GapTime int64  `cbor:"gapTime"`

	key []byte // a buffer for lookups
}

// openCalls has the hashed ids of allowed calls that have no outcome yet, so that a call that the gateway repeats counts once.
type openCalls map[uint64]bool

type interval struct {
	Number  int64               `cbor:"number"`
	Cells   map[string]*Figures `cbor:"cells"`
	ByAgent map[string]int      `cbor:"byAgent"` // the number of keys of each agent
	Users   userTally           `cbor:"users"`
}

func newState(from audit.Position) *state {
	s := &state{Position: from, Open: openCalls{}, People: newPeople()}
	for i, p := range Periods() {
		s.Rings[i] = make([]interval, p.Intervals+1)
	}
	return s
}

// figuresOf returns what a record counts for, and whether it ends a call. Calls count when they are decided, and failures and durations
// when they end, like the records that audit.OnlyCalls and audit.OnlyFailures select.
func (open openCalls) figuresOf(e *entry) (add Figures, ended bool) {
	isUse, isCall := string(e.kind) == string(auditrecord.KindUse), auditrecord.IsCall(string(e.method))
	ended = isCall && string(e.kind) == string(auditrecord.KindOutcome)
	switch {
	case isUse && string(e.decision) == auditrecord.Denied:
		if !auditrecord.IsStreamOrList(string(e.method)) {
			add.Denied = auditrecord.CountDenials(e.reason)
		}
	case isUse && string(e.decision) == auditrecord.Asked:
		add.Asked = 1
	case isUse && isCall && !open[xxhash.Sum64(e.id)]:
		if len(open) >= maxOpen { // crashes leave calls without an outcome
			clear(open)
		}
		add.Allowed, open[xxhash.Sum64(e.id)] = 1, true
	case ended:
		if delete(open, xxhash.Sum64(e.id)); auditrecord.IsFailure(string(e.status)) {
			add.Failed = 1
		}
	}
	return add, ended
}

// count adds one record.
func (s *state) count(e *entry, now time.Time) {
	add, ended := s.Open.figuresOf(e)
	if add.isEmpty() && !ended {
		return
	}
	s.countUser(e, &add, now)
	if string(e.method) != "tools/call" {
		e.item = nil // every role can read the totals, but a resource's URI is only for readers of the audit log
	}
	for i, p := range Periods() {
		in := s.intervalAt(i, e.time, now)
		if in == nil {
			continue
		}
		cell := s.cell(in, p.maxKeys, e)
		if cell.Add(&add); ended {
			cell.addDuration(e.micros)
		}
	}
}

// intervalAt returns the interval of a ring that counts a record of time t, or nil if t is outside the period.
func (s *state) intervalAt(ring int, t, now time.Time) *interval {
	p := Periods()[ring]
	number := p.number(t)
	if age := p.number(now) - number; age < -1 || age >= int64(p.Intervals) || number < 0 {
		return nil
	}
	in := &s.Rings[ring][number%int64(len(s.Rings[ring]))]
	if in.Number != number || in.Cells == nil {
		*in = interval{Number: number, Cells: map[string]*Figures{}, ByAgent: map[string]int{}}
	}
	return in
}

// intervalsOf yields the intervals of the period that ends now, each with its index in a series.
func (s *state) intervalsOf(p Period, now time.Time) iter.Seq2[int64, interval] {
	return func(yield func(int64, interval) bool) {
		for _, in := range s.Rings[p.ring] {
			if i := in.Number - p.number(p.Start(now)); i >= 0 && i < int64(p.Intervals) && !yield(i, in) {
				return
			}
		}
	}
}

// cell returns the figures for a record. As the interval fills up, new keys lose the tool, then the agent, and last the upstream.
func (s *state) cell(in *interval, maxKeys int, e *entry) *Figures {
	agent := e.agent
	upstream := e.upstream
	tool := e.item
	folded := []byte(other)
	for step := 0; ; step++ {
		s.key = append(append(append(s.key[:0], agent...), separator...), upstream...)
		s.key = append(append(s.key, separator...), tool...)
		if cell := in.Cells[string(s.key)]; cell != nil {
			return cell
		}
		hasRoom := max(len(agent), len(upstream), len(tool)) <= maxName && len(in.Cells) < maxKeys+step*maxKeys/4 &&
			(step > 0 || in.ByAgent[string(agent)] < maxKeys/agentShare)
		switch {
		case hasRoom || step == 3:
			cell := &Figures{}
			in.Cells[string(s.key)] = cell
			in.ByAgent[string(agent)]++
			return cell
		case len(agent) == 0: // a caller without a valid token can invent the upstream too
			upstream = folded
			tool = nil
			step = 2
		case step == 0:
			tool = folded
		case step == 1:
			agent = folded
		default:
			upstream = folded
		}
	}
}
