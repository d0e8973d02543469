package wire

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/policytext"
)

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
