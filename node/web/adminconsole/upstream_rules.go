package adminconsole

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// ruleTable is one page of the rules that concern an upstream.
type ruleTable struct {
	Rows  []ruleRow
	Notes []string
	Total int
	Pager pager
}

type ruleRow struct {
	*wire.AccessRule
	Who holder
	// Members are the first groups and agents of a role, and a count of the others.
	Members []holder
	// FormerGroups explains each group of the row that was renamed or deleted. IsVoid is set if the row therefore permits nothing.
	FormerGroups []string
	IsVoid       bool
	// Approvers is set if the approving role stands for one group.
	Approvers string
	// Remove and Lift are the links that end a permit or an exception. Both are empty if the policy must be edited instead.
	Remove, Lift string
}

// holder is a principal as the page shows it. Link is empty if there is no page that the reader could open.
type holder struct{ Name, Size, Detail, Link string }

func (q *request) rulesAt(upstream string) (t ruleTable, err error) {
	rules, err := q.api.AccessRules(q.ctx, upstream)
	if err != nil {
		return t, err
	}
	t.Notes, t.Total = rules.Notes, len(rules.Items)
	first, _ := strconv.Atoi(q.Value("rules"))
	if first < 0 || first >= t.Total {
		first = 0
	}
	end := min(first+pageSize, t.Total)
	if first > 0 {
		t.Pager.First = q.With("rules", "")
	}
	if end < t.Total {
		t.Pager.Next = q.With("rules", strconv.Itoa(end))
	}
	groups, err := q.groupsByRuleName(rules)
	if err != nil {
		return t, err
	}
	for _, r := range rules.Items[first:end] {
		row := ruleRow{AccessRule: r, Who: holder{Name: r.Holder}}
		switch kind, name := r.Principal(); kind {
		case "group":
			row.Who = q.groupHolder(name, groups[name])
			if fate := rules.FormerGroups[name]; fate != "" {
				row.Who.Size = ""
				row.FormerGroups = []string{fate}
				row.IsVoid = r.IsPermit()
			}
		case "provider":
			row.Who = holder{Name: "Everyone at " + name, Detail: cmp.Or(r.HostedDomain, "including guests")}
		case "agent":
			row.Who = agentHolder(name, upstream)
		case "user":
			row.Who = holder{Name: name, Detail: "person"}
			if r.UserName != "" {
				row.Who = holder{Name: r.UserName, Detail: "person", Link: granteeLink(wire.Grantee{User: name}, upstream)}
			}
		case "role":
			row.Who, row.Members = holder{Name: name, Detail: "role"}, q.roleMembers(rules.Roles[name], groups, upstream)
			for _, id := range rules.Roles[name].Groups {
				if fate := rules.FormerGroups[id]; fate != "" {
					row.FormerGroups = append(row.FormerGroups, fate)
				}
			}
		}
		if role := rules.Roles[r.Approver]; len(role.Groups) == 1 && role.Users == 0 {
			row.Approvers = "approval by the group " + q.groupHolder(role.Groups[0], groups[role.Groups[0]]).Name
		}
		row.Remove, row.Lift = q.linksToEnd(r, upstream)
		t.Rows = append(t.Rows, row)
	}
	return t, nil
}

func (q *request) linksToEnd(r *wire.AccessRule, upstream string) (remove, lift string) {
	switch kind, name := r.Principal(); {
	case r.Cedar != "" || r.ByWildcard || r.After != nil || len(r.Unless)+len(r.UnlessClaims) > 0:
	case r.IsPermit():
		remove = q.OfferedForm("access/withdraw", "upstream", upstream, kind, name, "policy", r.Policy, "rule", r.Digest)
	case r.IsSwitch:
		lift = q.OfferedForm("tools/switch", "upstream", upstream, "tool", r.Tools[0], "to", wire.SwitchOn)
	case kind == "" || kind == "role": // the form cannot name these
	case q.team == nil && !r.HasEnded && len(r.Tools) > 0 && q.Why("POST upstreams/give") == "":
		g := wire.Grant{Upstream: upstream, Tools: r.Tools, PromptsAndResources: slices.Contains(r.Prompts, "*"), LiftException: true}
		*fieldsOfHolder(&g.Holder)[kind] = name
		lift = giveLink(&g)
	}
	return remove, lift
}

// groupsByRuleName reads the groups only if the rules name any, because counting claimed groups reads every user.
func (q *request) groupsByRuleName(rules wire.AccessRules) (map[string]*wire.Group, error) {
	if len(rules.Groups()) == 0 {
		return nil, nil
	}
	list, err := q.api.GroupPage(q.ctx, client.Page{})
	groups := map[string]*wire.Group{}
	for _, g := range list.Items {
		for _, name := range g.Names {
			groups[name] = g
		}
	}
	return groups, err
}

// groupHolder describes the group that a rule calls id. g is nil if the gateway does not know the group, or the reader may not.
func (q *request) groupHolder(id string, g *wire.Group) holder {
	if g == nil {
		_, name, _ := strings.Cut(id, "#")
		return holder{Name: cmp.Or(name, id), Size: "members not known", Detail: "group " + id}
	}
	h := holder{Name: g.Name, Size: headcount(g.Members), Detail: "group at " + g.IdP, Link: q.Offered("groups/show", "id", g.ID)}
	if g.Source == wire.GroupsFromClaim {
		h.Detail += ", counted at sign-in"
	}
	return h
}

func agentHolder(name, upstream string) holder {
	return holder{Name: name, Detail: "agent", Link: granteeLink(wire.Grantee{Agent: name}, upstream)}
}

func (q *request) roleMembers(role wire.RoleMembers, groups map[string]*wire.Group, upstream string) (members []holder) {
	const most = 6
	for _, id := range role.Groups {
		members = append(members, q.groupHolder(id, groups[id]))
	}
	for _, name := range role.Agents {
		members = append(members, agentHolder(name, upstream))
	}
	if len(members) > most {
		members = append(members[:most], holder{Name: fmt.Sprintf("and %d more", len(members)-most)})
	}
	if role.Users > 0 {
		members = append(members, holder{Name: headcount(role.Users) + " by name"})
	}
	if len(members) == 0 {
		return []holder{{Name: "no members"}}
	}
	return members
}

func headcount(n int) string {
	if n == 1 {
		return "1 person"
	}
	return number(uint64(n)) + " people"
}

// Items describes what a rule permits or denies.
func (r ruleRow) Items() string { return wire.DescribeItems(r.Tools, r.Prompts, r.Resources) }

// Terms lists the conditions of the rule. The policy's own page has their values.
func (r ruleRow) Terms() (terms []string) {
	names := func(arguments map[string]manifest.Argument) string {
		return strings.Join(slices.Sorted(maps.Keys(arguments)), ", ")
	}
	if r.After != nil {
		terms = append(terms, "Only "+r.DescribeAfter())
	}
	if len(r.Claims) > 0 {
		terms = append(terms, "Only workloads with "+strings.Join(r.Claims.List(), ", "))
	}
	if len(r.UnlessClaims) > 0 {
		terms = append(terms, "Except for workloads with "+strings.Join(r.UnlessClaims.List(), ", "))
	}
	if len(r.Arguments) > 0 {
		terms = append(terms, "Restricted arguments: "+names(r.Arguments))
	}
	if len(r.Unless) > 0 {
		terms = append(terms, "Only outside the limits on "+names(r.Unless))
	}
	if len(r.Exempt) > 0 {
		terms = append(terms, "Needs "+cmp.Or(r.Approvers, r.Needs)+", depending on "+names(r.Exempt))
	} else if r.Needs != "" {
		terms = append(terms, "Needs "+cmp.Or(r.Approvers, r.Needs))
	}
	return terms
}

// Until returns the last day of a rule that ends at midnight, which is how its author gave it, and otherwise the time of its end.
func (r ruleRow) Until() string {
	if r.End.Truncate(24 * time.Hour).Equal(r.End) {
		return r.End.UTC().AddDate(0, 0, -1).Format(time.DateOnly)
	}
	return moment(r.End)
}

// granteesPage shows the result of an upstream's rules for each agent and user.
func granteesPage(q *request) error {
	d, name := data{}, q.Value("name")
	addAccess(q, d, client.AccessQuery{Upstream: name})
	return q.render("grantees", "Who may use "+name, d)
}
