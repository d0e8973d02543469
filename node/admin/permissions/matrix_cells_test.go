package permissions

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// inspectCompany returns a random configuration that has size each of upstreams, agents, users and groups, and twice as many policies.
func inspectCompany(t *testing.T, seed uint64, size int) (Inspector, []MatrixGroup) {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(prefix string) string { return fmt.Sprintf("%s%03d", prefix, random.IntN(size)) }
	commands := []raftfsm.Command{&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups",
	}}}
	members := map[string]list{}
	for i := range size {
		user := raftfsm.User{IdP: "i", Subject: fmt.Sprintf("p%03d", i), GroupsTime: time.Unix(1e9, 0).UnixMilli()}
		user.ID = "i#" + user.Subject
		user.Email = user.Subject + "@corp.example"
		user.Groups = sortedSet(list{pick("g"), pick("g")})
		for _, group := range user.Groups {
			members[group] = append(members[group], user.ID)
		}
		commands = append(commands, agent(fmt.Sprintf("a%03d", i), pick("r")), &raftfsm.PutUser{User: user})
		commands = append(commands, upstream(fmt.Sprintf("s%03d", i), "add", "get", "list", "put", "send")...)
	}
	limit := []raftfsm.PolicyArgument{{Name: "n", Max: new(int64(5))}}
	for i := range 2 * size {
		server := pick("s")
		commands = append(commands, rules(fmt.Sprint("p", i), []raftfsm.PolicyRule{
			{Agents: list{pick("a")}, Groups: list{pick("i#g")}, Tools: list{server + "/*"}},
			{Roles: list{pick("r")}, Groups: list{pick("i#g")}, Tools: list{server + "/get", pick("s") + "*/put"}},
			{Users: list{pick("i#p")}, Tools: list{server + "/put"}, Arguments: limit},
			{Deny: true, Users: list{pick("i#p")}, Groups: list{pick("i#g")}, Tools: list{server + "/get"}},
			{Deny: true, Everyone: true, Tools: list{server + "/put"}, Unless: limit},
		}[i%5]))
	}
	var groups []MatrixGroup
	for i := range size {
		name := fmt.Sprintf("g%03d", i)
		groups = append(groups, MatrixGroup{Key: name, ID: "i#" + name, Name: name, Names: list{"i#" + name}, Members: members[name]})
	}
	return inspect(t, commands...), groups
}

var wholeMatrix = MatrixQuery{Rows: Page{Limit: 1000}, Columns: Page{Limit: 1000}}

// cellsWithAccess returns the cells of a full or sparse matrix by "ROW UPSTREAM".
func cellsWithAccess(m wire.AccessMatrix) map[string]wire.AccessCell {
	cells := map[string]wire.AccessCell{}
	for _, row := range m.Rows {
		for i, cell := range row.Cells {
			upstream := cell.Upstream
			if upstream == "" {
				upstream = m.Upstreams[i]
			}
			cell.Upstream = ""
			if cell.HasAccess() {
				cells[row.Agent+row.User+row.Group+" "+upstream] = cell
			}
		}
	}
	return cells
}

func TestMatrixAgreesWithExaminingEveryCallerAtEveryUpstream(t *testing.T) {
	for seed := range uint64(10) {
		in, _ := inspectCompany(t, seed, 8)
		for _, q := range []MatrixQuery{{}, {IsSparse: true}, {OfUsers: true}, {OfUsers: true, IsSparse: true}} {
			q.Rows, q.Columns = wholeMatrix.Rows, wholeMatrix.Columns
			want := map[string]wire.AccessCell{}
			for g := range in.grantees(!q.OfUsers, q.OfUsers) {
				var usable list
				for u := range in.View.Upstreams() {
					if cell := cellOf(in.access(in.subject(g), u, withGuards)); cell.HasAccess() {
						want[g.Agent+g.User+" "+u.Name] = cell
						usable = append(usable, u.Name)
					}
				}
				if got := in.NewReachFinder().Upstreams(g); !slices.Equal(got, usable) {
					t.Fatalf("seed %d: %s may use %q, want %q", seed, g, got, usable)
				}
			}
			m, err := in.Matrix(t.Context(), q)
			if got := cellsWithAccess(m); err != nil || len(want) == 0 || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, %+v: got %v (err %v), want %v", seed, q, got, err, want)
			}
		}
	}
}

// examineEveryMember computes a group's cell without sharing any work. Its note is left out.
func examineEveryMember(in Inspector, g MatrixGroup, u *raftfsm.Upstream) wire.AccessCell {
	examine := func(s *subject) usable { return in.newCellFinder("").usableBy(s, u) }
	newcomer := examine(in.standIn(Party{Holder: wire.Holder{Group: g.ID}, GroupNames: g.Names}, ""))
	cell, least := newcomer.cell, newcomer.cell.Permitted
	for _, id := range g.Members {
		member := examine(in.subject(wire.Grantee{User: id}))
		if member.cell.HasAccess() {
			cell.MembersWithAccess++
		}
		if member.items != newcomer.items {
			cell.Verdict = policytext.Conditional
		}
		cell.Known = max(cell.Known, member.cell.Known)
		cell.Permitted = max(cell.Permitted, member.cell.Permitted)
		least = min(least, member.cell.Permitted)
	}
	if least < cell.Permitted {
		cell.LeastPermitted = &least
	}
	return cell
}

func TestMatrixOfGroupsAgreesWithExaminingEveryMemberAtEveryUpstream(t *testing.T) {
	for seed := range uint64(10) {
		in, groups := inspectCompany(t, seed, 8)
		q := wholeMatrix
		q.IsSparse = seed%2 == 0
		m, err := in.GroupMatrix(t.Context(), q, groups)
		cells := cellsWithAccess(m)
		if err != nil || len(cells) == 0 {
			t.Fatalf("seed %d: got no cell (err %v)", seed, err)
		}
		for _, g := range groups {
			for u := range in.View.Upstreams() {
				got, hasAccess := cells[g.ID+" "+u.Name]
				got.Note = ""
				if want := examineEveryMember(in, g, u); hasAccess != want.HasAccess() || (hasAccess && !reflect.DeepEqual(got, want)) {
					t.Fatalf("seed %d, %s at %s: got %+v, want %+v", seed, g.ID, u.Name, got, want)
				}
			}
		}
	}
}

func TestSparseMatrixContinuesOnTheNextPageAfterTheMostCellsOrTools(t *testing.T) {
	for _, c := range []struct {
		rows, toolsEach int
		want            string
	}{
		{1, 1, "[a b c] "}, {cellsPerSparsePage / 2, 1, "[a b] b"}, {1, toolsPerSparsePage, "[a] a"},
	} {
		m := wire.AccessMatrix{Rows: make([]*wire.AccessRow, c.rows)}
		column := map[int]wire.AccessCell{}
		for i := range m.Rows {
			m.Rows[i], column[i] = &wire.AccessRow{}, wire.AccessCell{Verdict: policytext.Allowed}
		}
		finder := &cellFinder{upstreams: []*raftfsm.Upstream{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
		q := MatrixQuery{IsSparse: true, Columns: Page{Limit: 1}}
		err := addColumns(&m, t.Context(), q, finder, func(*raftfsm.Upstream) map[int]wire.AccessCell {
			finder.examinedTools += c.toolsEach
			return column
		})
		if got := fmt.Sprint(m.Upstreams, " ", m.NextUpstream); err != nil || got != c.want {
			t.Errorf("%+v: got the columns and the next position %q (err %v)", c, got, err)
		}
	}
}

func TestCostOfReportsGrowsNoFasterThanTheConfiguration(t *testing.T) {
	const small, large = 15, 150
	few, fewGroups := inspectCompany(t, 1, small)
	many, manyGroups := inspectCompany(t, 1, large)
	groupsIn := map[policy.Version][]MatrixGroup{few.Policies: fewGroups, many.Policies: manyGroups}
	matrix := func(ofUsers bool) func(Inspector) {
		q := wholeMatrix
		q.IsSparse, q.OfUsers = true, ofUsers
		return func(in Inspector) { _, _ = in.Matrix(t.Context(), q) }
	}
	for name, report := range map[string]func(Inspector){
		"the matrix of agents": matrix(false),
		"the matrix of users":  matrix(true),
		"the matrix of groups": func(in Inspector) {
			q := wholeMatrix
			q.IsSparse = true
			_, _ = in.GroupMatrix(t.Context(), q, groupsIn[in.Policies])
		},
		"a review": func(in Inspector) {
			for page, _ := in.Review(t.Context(), ""); page.Next != ""; {
				page, _ = in.Review(t.Context(), page.Next)
			}
		},
		"everybody's upstreams": func(in Inspector) {
			finder := in.NewReachFinder()
			for g := range in.grantees(true, true) {
				finder.Upstreams(g)
			}
		},
	} {
		growth := testing.AllocsPerRun(1, func() { report(many) }) / testing.AllocsPerRun(1, func() { report(few) })
		if growth > 1.5*large/small {
			t.Errorf("%s makes %.1f times the allocations for %d times the resources", name, growth, large/small)
		}
	}
}

func TestReviewAgreesWithExaminingEveryToolOfEveryCaller(t *testing.T) {
	for seed := range uint64(10) {
		in, _ := inspectCompany(t, seed, 8)
		review, err := in.Review(t.Context(), "")
		if err != nil || len(review.Callers) == 0 {
			t.Fatalf("seed %d: got no caller (err %v)", seed, err)
		}
		for _, got := range review.Callers {
			plain := reviewer{in, map[audienceAt][]wire.Entitlement{}}
			if want, _ := plain.examine(got.Grantee); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: got %+v, want %+v", seed, got, want)
			}
		}
	}
}

func TestReportsEvaluateToolsThatRulesTreatAlikeOnce(t *testing.T) {
	cost := func(count int) float64 {
		var tools list
		for i := range count {
			tools = append(tools, fmt.Sprint("get", i))
		}
		in := inspect(t, append(upstream("big", tools...), rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"big/get*"}}))...)
		return testing.AllocsPerRun(5, func() { _, _ = in.Matrix(t.Context(), wholeMatrix) })
	}
	if perTool := (cost(110) - cost(10)) / 100; perTool > 5 {
		t.Errorf("each further tool makes %.1f allocations, want at most 5", perTool)
	}
}

func TestFindingUnusedPermitsExaminesNoToolAgain(t *testing.T) {
	commands := []raftfsm.Command{rules("p", raftfsm.PolicyRule{Roles: list{"desk"}, Tools: list{"crm/get", "crm/put"}})}
	for i := range 50 {
		commands = append(commands, agent(fmt.Sprint("a", i), "desk"))
	}
	in := inspect(t, commands...)
	cost := func(isComplete bool) float64 {
		q := wholeMatrix
		q.IsComplete = isComplete
		q.Since = math.MaxInt64
		return testing.AllocsPerRun(1, func() {
			m, _ := in.Matrix(t.Context(), q)
			if got := slices.ContainsFunc(m.Rows[0].Cells, func(c wire.AccessCell) bool { return c.Unused }); got != isComplete {
				t.Fatalf("got an unused permit: %t, want %t", got, isComplete)
			}
		})
	}
	if with, without := cost(true), cost(false); with > 1.05*without {
		t.Errorf("got %v allocations, and %v without looking for unused permits", with, without)
	}
}

func TestCostOfNamingACallersUpstreamsDoesNotDependOnTheirTools(t *testing.T) {
	cost := func(count int) float64 {
		var tools list
		for i := range count {
			tools = append(tools, fmt.Sprint("get", i))
		}
		in := inspect(t, append(upstream("big", tools...), rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"big/get*"}}))...)
		return testing.AllocsPerRun(5, func() {
			if got := in.NewReachFinder().Upstreams(wire.Grantee{Agent: "A"}); !slices.Equal(got, list{"big"}) {
				t.Fatalf("the agent may use %q, want big", got)
			}
		})
	}
	if few, many := cost(2), cost(100); many > few*1.1 {
		t.Errorf("got %v allocations with 100 tools, want about %v as with 2", many, few)
	}
}

func TestPermitThroughAnOldRoleIsUnusedAlthoughTheRuleAlsoNamesANewOne(t *testing.T) {
	const since = 1000
	role := func(name string, modified int64, agents ...string) raftfsm.Command {
		put := &raftfsm.PutRole{Role: raftfsm.Role{Name: name, Agents: agents}}
		put.Time = modified
		return put
	}
	in := inspect(t, role("new", since+1, "A", "C"), role("old", since, "C"),
		rules("p", raftfsm.PolicyRule{Roles: list{"new", "old"}, Tools: list{"crm/*"}}))
	q := wholeMatrix
	q.IsComplete, q.Since = true, since
	m, err := in.Matrix(t.Context(), q)
	if cells := cellsWithAccess(m); err != nil || cells["A crm"].Unused || !cells["C crm"].Unused {
		t.Errorf("got %+v (err %v), want only the permit of C unused", cells, err)
	}
}

func TestCostOfAnAudienceDoesNotDependOnTheUsersStatements(t *testing.T) {
	cost := func(count int) float64 {
		user := raftfsm.User{ID: "i#ann", IdP: "i", Subject: "ann", GroupsTime: time.Unix(1e9, 0).UnixMilli()}
		rule := raftfsm.PolicyRule{Tools: list{"crm/*", "hr/*"}}
		for i := range count {
			user.Groups = append(user.Groups, fmt.Sprint("g", i))
			rule.Groups = append(rule.Groups, fmt.Sprint("i#g", i))
		}
		provider := raftfsm.IdentityProvider{Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups"}
		in := inspect(t, &raftfsm.PutIdentityProvider{Provider: provider}, &raftfsm.PutUser{User: user}, rules("p", rule))
		s := in.subject(wire.Grantee{User: user.ID})
		return testing.AllocsPerRun(5, func() {
			s.survey.Audience("crm")
			s.survey.Audience("hr")
		})
	}
	if few, many := cost(1), cost(12); many > few {
		t.Errorf("got %v allocations with 12 groups, want %v as with one", many, few)
	}
}

func TestMatrixExaminesOneMemberOfGroupsThatHaveTheSameRules(t *testing.T) {
	provider := raftfsm.IdentityProvider{Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups"}
	commands := []raftfsm.Command{&raftfsm.PutIdentityProvider{Provider: provider}}
	variants := []string{
		`permit (principal in Group::"i#%s", action, resource in Upstream::"crm");`,
		`permit (principal in Group::"i#%s", action, resource == Tool::"crm/get");`,
		`permit (principal in Group::"i#%s", action, resource in Upstream::"crm") when { context.arguments has n };`,
	}
	const count = 40
	for i := range count {
		name := fmt.Sprint("p", i)
		user := raftfsm.User{ID: "i#" + name, IdP: "i", Subject: name, Groups: list{name}, GroupsTime: time.Unix(1e9, 0).UnixMilli()}
		commands = append(commands, &raftfsm.PutUser{User: user}, cedar(name, fmt.Sprintf(variants[i%len(variants)], name)))
	}
	in := inspect(t, commands...)
	finder := in.forManyCallers().newCellFinder("")
	crm, _ := in.View.Upstream("crm")
	for i := range count {
		g := wire.Grantee{User: fmt.Sprint("i#p", i)}
		got, want := finder.usableBy(finder.subject(g), crm).cell, cellOf(in.access(in.subject(g), crm, withGuards))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", g, got, want)
		}
	}
	if want := len(variants) * len(finder.samplesAt(crm).tools); finder.examinedTools != want {
		t.Errorf("examined %d tools, want the %d of one user for each kind of rule", finder.examinedTools, want)
	}
}

func TestMatrixTellsApartMembersOfGroupsWhoseRulesLookAlike(t *testing.T) {
	const scope = `(principal %s Group::"i#%s", action, resource in Upstream::"crm")`
	permit := func(operator, group, condition string) raftfsm.Command {
		return cedar(group, "permit "+fmt.Sprintf(scope, operator, group)+condition+";")
	}
	permitUntil := func(group, end string) raftfsm.Command {
		return rules(group, raftfsm.PolicyRule{Groups: list{"i#" + group}, Tools: list{"crm/*"}, Until: end})
	}
	const unlessB = ` unless { principal in Group::"i#b" }`
	for name, policies := range map[string][]raftfsm.Command{
		"operator":   {permit("in", "a", ""), permit("==", "b", "")},
		"membership": {permit("in", "a", unlessB), permit("in", "b", unlessB)},
		"end date":   {permitUntil("a", "2999-01-01"), permitUntil("b", "2000-01-01")},
	} {
		provider := raftfsm.IdentityProvider{Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups"}
		commands := []raftfsm.Command{&raftfsm.PutIdentityProvider{Provider: provider}}
		for _, group := range []string{"a", "b"} {
			user := raftfsm.User{ID: "i#" + group, IdP: "i", Subject: group, Groups: list{group}, GroupsTime: time.Unix(1e9, 0).UnixMilli()}
			commands = append(commands, &raftfsm.PutUser{User: user})
		}
		in := inspect(t, append(commands, policies...)...)
		finder := in.forManyCallers().newCellFinder("")
		crm, _ := in.View.Upstream("crm")
		a := finder.usableBy(finder.subject(wire.Grantee{User: "i#a"}), crm).cell
		b := finder.usableBy(finder.subject(wire.Grantee{User: "i#b"}), crm).cell
		if !a.HasAccess() || b.HasAccess() {
			t.Errorf("%s: got %+v and %+v, want access only for the first", name, a, b)
		}
	}
}
