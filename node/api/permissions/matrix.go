package permissions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MatrixQuery selects a part of the matrix.
type MatrixQuery struct {
	OfUsers bool
	// Search and Upstream are parts of names, in any case.
	Search, Upstream string
	OnlyUnused       bool
	Rows, Columns    Page
	// IsSparse leaves out the cells without access. A page then has as many columns as fit, whatever Columns.Limit is.
	IsSparse bool
	// Calls counts the allowed calls of the period. It is nil if they are not known. An absent pair is unused only if IsComplete is set.
	Calls      map[Pair]uint64
	IsComplete bool
	// Since is the start of the period, in Unix milliseconds. A permit that is newer is not unused.
	Since int64
}

// Pair is an agent and an upstream.
type Pair struct{ Agent, Upstream string }

// AccessMatrix is one page of grantees by one page of upstreams. It leaves out rows and columns that have no permit, so that a large and
// sparse matrix has no empty pages.
type AccessMatrix struct {
	Upstreams    []string     `json:"upstreams" nullable:"false" doc:"The columns: upstreams that a grantee of this page may use."`
	Rows         []*AccessRow `json:"rows" nullable:"false"`
	Next         string       `json:"next,omitempty" doc:"The value of after for the next rows."`
	NextUpstream string       `json:"nextUpstream,omitempty" doc:"The value of afterUpstream for the next columns."`
	Notes        []string     `json:"notes,omitempty" nullable:"false" doc:"What the answer does not cover."`
}

// AccessRow has one cell for each column, unless the matrix is sparse.
type AccessRow struct {
	Grantee
	UserName      string       `json:"userName,omitempty"`
	Group         string       `json:"group,omitempty" doc:"IDP#NAME, in a matrix of groups."`
	GroupName     string       `json:"groupName,omitempty"`
	Members       int          `json:"members,omitempty" doc:"Known members who are neither blocked nor unverified."`
	GroupsUnknown string       `json:"groupsUnknown,omitempty" doc:"Why the groups of the user, or of some members, are not known."`
	Cells         []AccessCell `json:"cells" nullable:"false"`
}

// AccessCell sums up what one grantee may use at one upstream.
type AccessCell struct {
	Upstream  string `json:"upstream,omitempty" doc:"Only in a sparse matrix."`
	Verdict   string `json:"verdict" enum:"allowed,conditional,approval,denied,unknown" doc:"The strictest one among the permitted tools."`
	Known     int    `json:"known,omitempty"`
	Permitted int    `json:"permitted,omitempty"`
	Calls     uint64 `json:"calls,omitempty" doc:"Allowed calls in the period."`
	Unused    bool   `json:"unused,omitempty" doc:"The permit is older than the period, whose totals have no allowed call."`

	MembersWithAccess int    `json:"membersWithAccess,omitempty" doc:"For a group: how many of its members may use anything here."`
	LeastPermitted    *int   `json:"leastPermitted,omitempty" doc:"For a group whose members differ: the fewest tools. Permitted is the most."`
	Note              string `json:"note,omitempty" doc:"For a group: why the verdict may not hold for every member."`
}

// ToolCount returns a text such as "3 of 5" or "1 to 3 of 5", or "" if the server's tools are not known.
func (c AccessCell) ToolCount() string {
	switch {
	case c.Known == 0:
		return ""
	case c.LeastPermitted != nil:
		return fmt.Sprintf("%d to %d of %d", *c.LeastPermitted, c.Permitted, c.Known)
	}
	return fmt.Sprintf("%d of %d", c.Permitted, c.Known)
}

// HasAccess reports whether some call may be allowed.
func (c AccessCell) HasAccess() bool { return c.Verdict != policytext.Denied }

// Matrix evaluates only as many cells as it needs to fill the page.
func (in Inspector) Matrix(ctx context.Context, q MatrixQuery) (AccessMatrix, error) {
	m := AccessMatrix{Upstreams: []string{}, Rows: []*AccessRow{}, Notes: in.notes()}
	in = in.forManyCallers()
	finder := in.newCellFinder(q.Upstream)
	cellAt := func(s *subject, u *raftfsm.Upstream) AccessCell {
		found := finder.usableBy(s, u)
		found.cell.Unused = found.cell.HasAccess() && in.isUnused(q, s, u, found.permits)
		return found.cell
	}
	isWanted := func(cell AccessCell) bool { return cell.HasAccess() && (!q.OnlyUnused || cell.Unused) }
	var subjects []*subject
	rowsAt := map[*raftfsm.Upstream][]int{} // the rows that may have a permit
	for g := range in.grantees(!q.OfUsers, q.OfUsers) {
		if err := ctx.Err(); err != nil {
			return m, err
		}
		if cmp.Or(g.Agent, g.User) <= q.Rows.After || !in.matches(g, q.Search) {
			continue
		}
		s := in.subject(g)
		row := &AccessRow{Grantee: g, UserName: identity.UserName(in.View, g.User), Cells: []AccessCell{}}
		candidates := finder.candidatesOf(s)
		if s.survey.DependsOnUnknownGroups() {
			row.GroupsUnknown = s.request.GroupsUnknown
		} else if !slices.ContainsFunc(candidates, func(u *raftfsm.Upstream) bool { return isWanted(cellAt(s, u)) }) {
			continue
		}
		if n := len(m.Rows); n == q.Rows.Limit {
			m.Next = cmp.Or(m.Rows[n-1].Agent, m.Rows[n-1].User)
			break
		}
		for _, u := range candidates {
			rowsAt[u] = append(rowsAt[u], len(m.Rows))
		}
		subjects = append(subjects, s)
		m.Rows = append(m.Rows, row)
	}
	err := m.addColumns(ctx, q, finder, func(u *raftfsm.Upstream) map[int]AccessCell {
		cells, hasWanted := map[int]AccessCell{}, false
		for _, i := range rowsAt[u] {
			if cell := cellAt(subjects[i], u); cell.HasAccess() {
				cells[i] = cell
				hasWanted = hasWanted || isWanted(cell)
			}
		}
		if !hasWanted {
			return nil
		}
		return cells
	})
	return m, err
}

// matches reports whether a grantee's id contains the search string, or a user's name, email address or login does.
func (in Inspector) matches(g Grantee, search string) bool {
	if contains(cmp.Or(g.Agent, g.User), search) {
		return true
	}
	u, ok := in.View.User(g.User)
	return ok && (contains(u.Name, search) || contains(u.Email, search) || contains(u.Login, search))
}

// isUnused reports whether an agent has had a permit at an upstream for the whole period, and has made no call. Any change of the agent,
// the policy or the role may have given the permit, so it counts as new from then on.
func (in Inspector) isUnused(q MatrixQuery, s *subject, u *raftfsm.Upstream, permits []policytext.Clause) bool {
	if !q.IsComplete || q.Calls[Pair{s.Agent, u.Name}] > 0 || u.CreateTime > q.Since {
		return false
	}
	if agent, ok := in.View.Agent(s.Agent); !ok || agent.ModifyTime > q.Since {
		return false
	}
	isOld := func(c policytext.Clause) bool {
		if name, isRole := strings.CutPrefix(c.Holder, "role "); isRole {
			if role, ok := in.View.Role(name); ok && role.ModifyTime > q.Since {
				return false
			}
		}
		p, ok := in.View.Policy(c.Policy)
		return ok && p.ModifyTime <= q.Since
	}
	return slices.ContainsFunc(permits, isOld)
}

func contains(name, part string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(part))
}
