package permissions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMatrixOfGroupsIsDefiniteOnlyIfAllMembersAgree(t *testing.T) {
	member := func(name string, verified time.Time) raftfsm.Command {
		return &raftfsm.PutUser{User: raftfsm.User{ID: "i#" + name, IdP: "i", Subject: name, Groups: list{"g"}, GroupsTime: verified.UnixMilli()}}
	}
	now := time.Unix(1e9, 0)
	company := []raftfsm.Command{
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups",
		}},
		member("ann", now), member("bob", now), member("idle", now.AddDate(-1, 0, 0)),
	}
	forGroup := rules("g", raftfsm.PolicyRule{Groups: list{"i#g"}, Tools: list{"crm/get", "crm/put"}})
	forbid := func(user, tool string) raftfsm.Command {
		return cedar(user, fmt.Sprintf(`forbid (principal == User::"i#%s", action, resource == Tool::"crm/%s");`, user, tool))
	}
	for name, c := range map[string]struct {
		members  list
		commands []raftfsm.Command
		want     string
	}{
		"no rule":         {list{"i#ann"}, nil, ""},
		"the group's own": {list{"i#ann", "i#bob"}, []raftfsm.Command{forGroup}, "crm allowed (2 of 2), 2 of 2"},
		"no known member": {nil, []raftfsm.Command{forGroup}, "crm allowed (2 of 2), 0 of 0"},
		"an exception": {
			list{"i#ann", "i#bob"}, []raftfsm.Command{forGroup, forbid("ann", "put")}, "crm conditional (1 to 2 of 2), 2 of 2",
		},
		"as many tools, but others": {
			list{"i#ann", "i#bob"},
			[]raftfsm.Command{forGroup, forbid("ann", "put"), forbid("bob", "get")},
			"crm conditional (1 to 2 of 2), 2 of 2",
		},
		"one member's own": {
			list{"i#ann", "i#bob"},
			[]raftfsm.Command{rules("p", raftfsm.PolicyRule{Users: list{"i#ann"}, Tools: list{"hr/pay"}})},
			"hr conditional (0 to 1 of 1), 1 of 2",
		},
		"all members' own": {
			list{"i#ann"},
			[]raftfsm.Command{rules("p", raftfsm.PolicyRule{Users: list{"i#ann"}, Tools: list{"hr/pay"}})},
			"hr conditional (0 to 1 of 1), 1 of 1",
		},
		"unverified groups": {list{"i#ann", "i#idle"}, []raftfsm.Command{forGroup}, "unverified; crm allowed (2 of 2), 1 of 1"},
		"an address without a member": {nil, []raftfsm.Command{cedar("p", `permit (principal in Group::"i#g", action, resource in Upstream::"hr")
			when { principal has email && principal.email like "*@corp.example" };`)}, "hr unknown (), 0 of 0"},
	} {
		in := inspect(t, append(company[:len(company):len(company)], c.commands...)...)
		group := MatrixGroup{Key: "g", ID: "i#g", Name: "g", Names: list{"i#g"}, Members: c.members}
		m, err := in.GroupMatrix(t.Context(), MatrixQuery{Rows: Page{Limit: 9}, Columns: Page{Limit: 9}}, []MatrixGroup{group})
		var got list
		for _, row := range m.Rows {
			if row.GroupsUnknown != "" {
				got = append(got, "unverified")
			}
			for i, cell := range row.Cells {
				got = append(got, fmt.Sprintf("%s %s (%s), %d of %d", m.Upstreams[i], cell.Verdict, cell.ToolCount(), cell.MembersWithAccess,
					row.Members))
			}
		}
		if strings.Join(got, "; ") != c.want || err != nil {
			t.Errorf("%s: got %q (err %v), want %q", name, got, err, c.want)
		}
	}
}

func TestMatrixOfGroupsIsPaginated(t *testing.T) {
	in := inspect(t, rules("p", raftfsm.PolicyRule{Groups: list{"i#a", "i#c", "i#d"}, Tools: list{"crm/*", "hr/*"}}))
	var groups []MatrixGroup
	for _, name := range (list{"a", "b", "c", "d"}) {
		groups = append(groups, MatrixGroup{Key: name, ID: "i#" + name, Name: name, Names: list{"i#" + name}})
	}
	for want, q := range map[string]MatrixQuery{
		"[a c] [crm] c crm": {},
		"[d] [hr]  ":        {Rows: Page{After: "c"}, Columns: Page{After: "crm"}},
		"[c] [hr]  ":        {Search: "C", Upstream: "h"},
	} {
		q.Rows.Limit, q.Columns.Limit = 2, 1
		m, _ := in.GroupMatrix(t.Context(), q, groups)
		var rows list
		for _, row := range m.Rows {
			rows = append(rows, row.GroupName)
		}
		if got := fmt.Sprint(rows, " ", m.Upstreams, " ", m.Next, " ", m.NextUpstream); got != want {
			t.Errorf("%+v: got %q, want %q", q, got, want)
		}
	}
}

func TestMatrixShowsASubgroupUnderItsParentsRestrictionsOnly(t *testing.T) {
	in := inspect(t,
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "i", Issuer: "https://i.example", GroupsClaim: "groups"}},
		rules("own", raftfsm.PolicyRule{Groups: list{"i#/a/b"}, Tools: list{"crm/get", "crm/put"}}),
		rules("parent", raftfsm.PolicyRule{Groups: list{"i#/a"}, Tools: list{"hr/pay"}}),
		cedar("no", `forbid (principal in Group::"i#/a", action, resource == Tool::"crm/put");`),
	)
	group := MatrixGroup{Key: "b", ID: "i#/a/b", Name: "/a/b", Names: list{"i#/a/b"}}
	m, err := in.GroupMatrix(t.Context(), MatrixQuery{Rows: Page{Limit: 9}, Columns: Page{Limit: 9}}, []MatrixGroup{group})
	if err != nil || len(m.Rows) != 1 {
		t.Fatalf("got %d rows (err %v), want 1", len(m.Rows), err)
	}
	if cells := m.Rows[0].Cells; len(cells) != 1 || cells[0].ToolCount() != "1 of 2" {
		t.Errorf("got %+v at %q, want only one tool of crm", cells, m.Upstreams)
	}
}
