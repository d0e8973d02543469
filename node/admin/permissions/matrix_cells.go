package permissions

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A sparse page closes at either limit, which bound its size and its time. One cell of a group can take the tools of thousands of members.
const (
	cellsPerSparsePage = 50_000
	toolsPerSparsePage = 500_000
)

// addColumns adds a page of upstreams to the rows. cellsAt returns the cells with access by the number of their row, or none to leave
// the upstream out.
func addColumns(
	m *wire.AccessMatrix, ctx context.Context, q MatrixQuery, finder *cellFinder, cellsAt func(*raftfsm.Upstream) map[int]wire.AccessCell,
) error {
	count := 0
	finder.examinedTools = 0 // every page repeats the choice of rows, so fewer columns would not save that work
	for _, u := range finder.upstreams {
		if err := ctx.Err(); err != nil {
			return err
		}
		if u.Name <= q.Columns.After {
			continue
		}
		cells := cellsAt(u)
		if len(cells) == 0 {
			continue
		}
		isFull := len(m.Upstreams) == q.Columns.Limit
		if q.IsSparse {
			isFull = count >= cellsPerSparsePage || (count > 0 && finder.examinedTools >= toolsPerSparsePage)
		}
		if isFull {
			m.NextUpstream = m.Upstreams[len(m.Upstreams)-1]
			break
		}
		count += len(cells)
		addColumn(m, q, u.Name, cells)
	}
	return ctx.Err()
}

func addColumn(m *wire.AccessMatrix, q MatrixQuery, upstream string, cells map[int]wire.AccessCell) {
	m.Upstreams = append(m.Upstreams, upstream)
	add := func(row *wire.AccessRow, cell wire.AccessCell) {
		cell.Calls = q.Calls[Pair{row.Agent, upstream}]
		row.Cells = append(row.Cells, cell)
	}
	if q.IsSparse {
		for i, cell := range cells {
			cell.Upstream = upstream
			add(m.Rows[i], cell)
		}
		return
	}
	for i, row := range m.Rows {
		cell, hasAccess := cells[i]
		if !hasAccess {
			cell.Verdict = policytext.Denied
		}
		add(row, cell)
	}
}

// cellFinder examines each upstream once for all callers whom its rules treat alike.
type cellFinder struct {
	Inspector
	// upstreams has the columns that the query selects, in order and by name.
	upstreams []*raftfsm.Upstream
	byName    map[string]*raftfsm.Upstream
	usable    map[audienceAt]*usable
	// classes and ofClass share a result between users with the same verdicts. Agents are excluded: their permits differ within a class.
	classes policy.VerdictClasses
	ofClass map[classAt]*usable
	// examinedTools counts each sample once for every caller or audience.
	examinedTools int
}

type classAt struct{ upstream, class string }

func (in Inspector) newCellFinder(search string) *cellFinder {
	f := &cellFinder{
		Inspector: in, byName: map[string]*raftfsm.Upstream{}, usable: map[audienceAt]*usable{},
		classes: policy.NewVerdictClasses(), ofClass: map[classAt]*usable{},
	}
	for u := range in.View.Upstreams() {
		if contains(u.Name, search) {
			f.upstreams = append(f.upstreams, u)
			f.byName[u.Name] = u
		}
	}
	return f
}

// usable is what one caller may use at one upstream.
type usable struct {
	cell wire.AccessCell
	// items lists the usable samples and other items with their verdicts. Two callers can have as many tools, but not the same ones.
	items string
	// permits is set only for an agent, because only agents' permits can be unused.
	permits []policytext.Clause
}

// candidatesOf returns the columns at which a caller may have a permit.
func (f *cellFinder) candidatesOf(s *subject) (candidates []*raftfsm.Upstream) {
	for _, name := range s.survey.Upstreams() {
		if u, ok := f.byName[name]; ok {
			candidates = append(candidates, u)
		}
	}
	return candidates
}

func (f *cellFinder) usableBy(s *subject, u *raftfsm.Upstream) usable {
	if s.isBarred {
		return usable{cell: wire.AccessCell{Verdict: policytext.Denied}}
	}
	audience, isShared := s.survey.Audience(u.Name)
	if !isShared {
		return *f.examine(s, u)
	}
	key := audienceAt{upstream: u.Name, audience: audience}
	if f.usable[key] == nil {
		f.usable[key] = f.examineClass(s, u)
	}
	return *f.usable[key]
}

// examineClass examines a user only if nobody of their class has been examined.
func (f *cellFinder) examineClass(s *subject, u *raftfsm.Upstream) *usable {
	if s.request.User == "" {
		return f.examine(s, u)
	}
	class, ok := f.classes.Of(s.survey, u.Name)
	if !ok {
		return f.examine(s, u)
	}
	key := classAt{u.Name, class}
	if f.ofClass[key] == nil {
		f.ofClass[key] = f.examine(s, u)
	}
	return f.ofClass[key]
}

func (f *cellFinder) examine(s *subject, u *raftfsm.Upstream) *usable {
	access := f.sampledAccess(s, u, onlyVerdicts)
	if access.Known > 0 {
		f.examinedTools += len(f.samplesAt(u).tools)
	}
	found := &usable{cell: cellOf(access), items: usableItemsOf(access)}
	if s.Agent != "" {
		found.permits = permitsIn(access)
	}
	return found
}

func usableItemsOf(a *wire.UpstreamAccess) string {
	var text []byte
	for _, items := range [][]wire.ItemAccess{a.Tools, a.Others} {
		for _, item := range items {
			if item.Verdict != policytext.Denied {
				text = binary.AppendUvarint(text, uint64(len(item.Name))) // a name may contain any separator
				text = append(text, item.Name...)
				text = append(text, item.Verdict...)
			}
		}
	}
	return string(text)
}

func cellOf(a *wire.UpstreamAccess) wire.AccessCell {
	items := a.Tools
	if a.Permitted == 0 {
		items = a.Others
	}
	for _, verdict := range []string{wire.VerdictUnknown, policytext.AfterApproval, policytext.Conditional, policytext.Allowed} {
		if slices.ContainsFunc(items, func(item wire.ItemAccess) bool { return item.Verdict == verdict }) {
			return wire.AccessCell{Verdict: verdict, Known: a.Known, Permitted: a.Permitted}
		}
	}
	return wire.AccessCell{Verdict: policytext.Denied}
}
