package permissions

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MatrixGroup is a group of users, as a candidate for a row of the matrix.
type MatrixGroup struct {
	// Key orders the rows, and is the value of Page.After.
	Key      string
	ID, Name string
	// Names has each IDP#NAME by which rules can refer to the group.
	Names []string
	// Members holds the ids of the known members.
	Members []string
}

// GroupMatrix is Matrix for groups, which must be sorted by Key.
//
// The rules that name a group do not say what its members may do: one member has an exception, and another is in a second group. So each
// cell examines every known member, and a stand-in for a new member who is in no other group. It has a definite verdict only if they all
// agree on every item.
func (in Inspector) GroupMatrix(ctx context.Context, q MatrixQuery, groups []MatrixGroup) (wire.AccessMatrix, error) {
	m := wire.AccessMatrix{Upstreams: []string{}, Rows: []*wire.AccessRow{}, Notes: append(in.notes(), in.suspensions()...)}
	if q.OnlyUnused { // only agents' permits are compared with their calls
		return m, nil
	}
	in = in.forManyCallers()
	survey := &groupSurvey{
		cellFinder: in.newCellFinder(q.Upstream), users: map[string]*groupMember{}, membersAt: map[*raftfsm.Upstream][]*groupMember{},
		newcomersAt: map[*raftfsm.Upstream][]int{},
	}
	for _, g := range groups {
		isFound := contains(g.ID, q.Search) || contains(g.Name, q.Search)
		if g.Key <= q.Rows.After || !isFound {
			continue
		}
		if err := ctx.Err(); err != nil {
			return m, err
		}
		row := survey.newRow(g)
		if !survey.hasAnyAccess(row) {
			continue
		}
		if n := len(survey.rows); n == q.Rows.Limit {
			m.Next = survey.rows[n-1].key
			break
		}
		survey.addRow(row)
		m.Rows = append(m.Rows, row.AccessRow)
	}
	err := addColumns(&m, ctx, q, survey.cellFinder, survey.cellsAt)
	for _, name := range m.Upstreams {
		m.Notes = append(m.Notes, in.obstaclesAt(survey.byName[name], true)...)
	}
	return m, err
}

// groupSurvey examines each user once, however many groups they are in, and only where they may have a permit.
type groupSurvey struct {
	*cellFinder
	rows      []groupRow
	users     map[string]*groupMember
	membersAt map[*raftfsm.Upstream][]*groupMember // those who may have a permit there
	// newcomersAt has the numbers of the rows whose stand-in may have a permit there, or leaves the cell undecided.
	newcomersAt map[*raftfsm.Upstream][]int
	tallies     []memberTally // one for each row; cellsAt leaves them empty for the next column
}

// groupMember is a user, or the stand-in for a new member of a group.
type groupMember struct {
	*subject
	// hasAnyAccess reports whether the member may use anything in any column.
	hasAnyAccess func() bool
	rows         []int // the numbers of the user's groups on the page
}

type groupRow struct {
	*wire.AccessRow
	key      string
	newcomer *groupMember
	members  []*groupMember
	// undecidedAt has the columns for which isUndecided holds.
	undecidedAt []*raftfsm.Upstream
}

func (s *groupSurvey) newMember(who *subject) *groupMember {
	return &groupMember{subject: who, hasAnyAccess: sync.OnceValue(func() bool {
		return slices.ContainsFunc(s.candidatesOf(who), func(u *raftfsm.Upstream) bool { return s.usableBy(who, u).cell.HasAccess() })
	})}
}

func (s *groupSurvey) newRow(g MatrixGroup) groupRow {
	row := groupRow{AccessRow: &wire.AccessRow{Group: g.ID, GroupName: g.Name, Cells: []wire.AccessCell{}}, key: g.Key}
	row.newcomer = s.newMember(s.standIn(Party{Holder: wire.Holder{Group: g.ID}, GroupNames: g.Names}, ""))
	unverified := 0
	for _, id := range g.Members {
		if s.users[id] == nil {
			s.users[id] = s.newMember(s.subject(wire.Grantee{User: id}))
		}
		switch user := s.users[id]; {
		case user.isBarred:
			continue
		case user.survey.DependsOnUnknownGroups():
			unverified++
		default:
			row.members = append(row.members, user)
		}
	}
	row.Members = len(row.members)
	if len(row.members) == 0 && row.newcomer.survey.HoldsPersonalStatement() {
		row.undecidedAt = slices.DeleteFunc(slices.Clone(s.upstreams), func(u *raftfsm.Upstream) bool { return !row.isUndecided(u) })
	}
	if unverified > 0 {
		row.GroupsUnknown = fmt.Sprintf("the group's permits do not apply to %d more of its members at present", unverified)
	}
	return row
}

func (s *groupSurvey) hasAnyAccess(row groupRow) bool {
	return row.newcomer.hasAnyAccess() ||
		slices.ContainsFunc(row.members, func(user *groupMember) bool { return user.hasAnyAccess() }) ||
		len(row.undecidedAt) > 0
}

func (s *groupSurvey) addRow(row groupRow) {
	for _, user := range row.members {
		if len(user.rows) == 0 {
			for _, u := range s.candidatesOf(user.subject) {
				s.membersAt[u] = append(s.membersAt[u], user)
			}
		}
		user.rows = append(user.rows, len(s.rows))
	}
	for _, u := range slices.Concat(s.candidatesOf(row.newcomer.subject), row.undecidedAt) {
		s.newcomersAt[u] = append(s.newcomersAt[u], len(s.rows))
	}
	s.rows = append(s.rows, row)
	s.tallies = append(s.tallies, memberTally{})
}

// isUndecided reports whether only the stand-in can be examined, although the policies may read facts that it lacks, such as an address.
func (row groupRow) isUndecided(u *raftfsm.Upstream) bool {
	if len(row.members) > 0 {
		return false
	}
	_, isImpersonal := row.newcomer.survey.Audience(u.Name)
	return !isImpersonal
}

// memberTally sums up the members of one group who may use anything at one upstream.
type memberTally struct {
	count, known int
	least, most  int    // permitted tools
	items        string // those of the first member
	isMixed      bool   // the members' items differ
}

func (t *memberTally) add(u usable) {
	if t.count == 0 {
		t.items = u.items
		t.least = u.cell.Permitted
	}
	t.count++
	t.known = max(t.known, u.cell.Known)
	t.least = min(t.least, u.cell.Permitted)
	t.most = max(t.most, u.cell.Permitted)
	t.isMixed = t.isMixed || u.items != t.items
}

func (s *groupSurvey) cellsAt(u *raftfsm.Upstream) map[int]wire.AccessCell {
	rows := slices.Clone(s.newcomersAt[u]) // those that may have a cell
	for _, user := range s.membersAt[u] {
		if found := s.usableBy(user.subject, u); found.cell.HasAccess() {
			for _, i := range user.rows {
				if s.tallies[i].count == 0 {
					rows = append(rows, i)
				}
				s.tallies[i].add(found)
			}
		}
	}
	cells := map[int]wire.AccessCell{}
	slices.Sort(rows)
	for _, i := range slices.Compact(rows) {
		row := s.rows[i]
		if cell := row.cellAt(u, s.usableBy(row.newcomer.subject, u), s.tallies[i]); cell.HasAccess() {
			cells[i] = cell
		}
		s.tallies[i] = memberTally{}
	}
	return cells
}

func (row groupRow) cellAt(u *raftfsm.Upstream, ofNewcomer usable, members memberTally) wire.AccessCell {
	if members.count < len(row.members) { // the others may use nothing
		members.least = 0
		members.isMixed = members.count > 0
	}
	cell := ofNewcomer.cell
	cell.MembersWithAccess = members.count
	cell.Known = max(cell.Known, members.known)
	cell.Permitted = max(cell.Permitted, members.most)
	least := ofNewcomer.cell.Permitted
	if len(row.members) > 0 {
		least = min(least, members.least)
	}
	if least < cell.Permitted {
		cell.LeastPermitted = &least
	}
	switch {
	case !ofNewcomer.cell.HasAccess() && cell.MembersWithAccess > 0:
		cell.Verdict = policytext.Conditional
		cell.Note = "Being in this group is not enough: members have the access through another group or rule."
	case members.isMixed:
		cell.Verdict = policytext.Conditional
		cell.Note = "Members differ, because of other groups or of rules about single people."
	case len(row.members) > 0 && members.items != ofNewcomer.items:
		cell.Verdict = policytext.Conditional
		cell.Note = "A new member may get other access, because further rules apply to the present ones."
	case row.isUndecided(u):
		cell.Verdict = wire.VerdictUnknown
		cell.Note = "No member is known, and a policy reads more about a person than their groups."
	}
	return cell
}
