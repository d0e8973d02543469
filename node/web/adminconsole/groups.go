package adminconsole

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// groupRow is a group in the list of groups.
type groupRow struct {
	*wire.Group
	Size string
}

func groupsPage(q *request) error {
	list, err := q.api.GroupPage(q.ctx, q.page())
	if err != nil {
		return err
	}
	var rows []groupRow
	for _, g := range list.Items {
		rows = append(rows, groupRow{g, number(uint64(g.Members))})
	}
	return q.render("groups", "Groups", data{"Groups": rows, "Next": list.Next})
}

// groupRuleRow is a rule on the page of a group.
type groupRuleRow struct {
	wire.GroupRule
	Resource wire.ResourceName
	Sentence phrase
	// Upstreams are those to which the rule gives access by name.
	Upstreams []string
}

// describeGroupRule words an enforced allow rule as the page of policies does. Any other rule keeps the API's summary.
func (q *request) describeGroupRule(rule wire.GroupRule) groupRuleRow {
	row := groupRuleRow{GroupRule: rule, Resource: wire.ResourceName{Kind: rule.Kind, Name: rule.Name}}
	row.Sentence = say(textfile.Visible(rule.Summary)).sentence()
	if rule.Kind != manifest.KindPolicy {
		return row
	}
	stored, _, err := q.api.Get(q.ctx, rule.Kind, rule.Name)
	if err != nil {
		return row
	}
	spec := stored.(*manifest.Policy).Spec
	for i, allow := range spec.Allow {
		if !spec.Shadow && rule.Pointer == fmt.Sprint("/spec/allow/", i, "/groups") {
			row.Sentence = say("members").then(" may use ", itemsPhrase(allow), termsPhrase(allow)).sentence()
			row.Upstreams = slices.DeleteFunc(upstreamsOfRule(allow), toolname.IsPattern)
		}
	}
	return row
}

func groupPage(q *request) error {
	id := q.r.Form.Get("id") // a group's name may end with a space
	if id == "" {
		return q.done(link("groups"), "")
	}
	group, err := q.api.Group(q.ctx, id)
	if err != nil {
		return err
	}
	var rules []groupRuleRow
	for _, rule := range group.Rules {
		rules = append(rules, q.describeGroupRule(rule))
	}
	d := data{"Group": group, "Size": number(uint64(group.Members)), "Rules": rules}
	if role, isRefused := q.Self.Needs["listGroupMembers"]; isRefused {
		d["MembersNeed"] = role
	} else {
		d["Users"], err = q.api.GroupMemberPage(q.ctx, group.ID, q.page())
		if err != nil {
			return err
		}
	}
	return q.render("group", "Group "+textfile.Visible(group.Name), d)
}
