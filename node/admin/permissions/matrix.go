package permissions

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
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

// Matrix evaluates only as many cells as it needs to fill the page.
func (in Inspector) Matrix(ctx context.Context, q MatrixQuery) (wire.AccessMatrix, error) {
	m := wire.AccessMatrix{Upstreams: []string{}, Rows: []*wire.AccessRow{}, Notes: append(in.notes(), in.suspensions()...)}
	in = in.forManyCallers()
	finder := in.newCellFinder(q.Upstream)
	cellAt := func(s *subject, u *raftfsm.Upstream) wire.AccessCell {
		found := finder.usableBy(s, u)
		found.cell.Unused = found.cell.HasAccess() && in.isUnused(q, s, u, found.permits)
		return found.cell
	}
	isWanted := func(cell wire.AccessCell) bool { return cell.HasAccess() && (!q.OnlyUnused || cell.Unused) }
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
		row := &wire.AccessRow{Grantee: g, UserName: identity.UserName(in.View, g.User), Cells: []wire.AccessCell{}}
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
	err := addColumns(&m, ctx, q, finder, func(u *raftfsm.Upstream) map[int]wire.AccessCell {
		cells, hasWanted := map[int]wire.AccessCell{}, false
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
func (in Inspector) matches(g wire.Grantee, search string) bool {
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
