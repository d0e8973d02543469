package adminconsole

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// restrictPage asks for a rule that remembers earlier calls.
func restrictPage(q *request) error {
	servers, err := q.ownResources(manifest.KindUpstream, maxServerChoices)
	if err != nil {
		return err
	}
	roles, err := q.ownResources(manifest.KindRole, suggestions)
	if err != nil {
		return err
	}
	sideOf := func(name, legend, example, path string) restrictionSide {
		tools := q.Field(name+"-tools", "Or "+strings.ToLower(legend)+" only these tools", example)
		tools.Hint, tools.path = "As SERVER/TOOL, with commas between them. * matches anything.", path
		return restrictionSide{Name: name, Legend: legend, Servers: servers, Tools: tools, chosen: q.r.Form[name]}
	}
	q.Here = link("policies/restrict")
	return q.render("restrict", "Restrict after a call", data{
		"After":   sideOf("after", "After using", "crm/get_*", "deny.0.after.tools"),
		"Guarded": sideOf("guarded", "Before using", "mail/send", "deny.0.tools"),
		"Roles":   roles,
	})
}

// restrictionSide holds the inputs for the calls that set a rule off, or for those that it restricts.
type restrictionSide struct {
	Name, Legend string
	Servers      []string
	Tools        field
	chosen       []string
}

// IsChosen reports whether a server's box is ticked.
func (s restrictionSide) IsChosen(server string) bool { return slices.Contains(s.chosen, server) }

func restrict(q *request) error {
	r, err := q.enteredRestriction()
	if err != nil {
		return err
	}
	draft, summary, err := q.api.DraftRestriction(q.ctx, r)
	if err != nil {
		return err
	}
	return q.propose(proposal{
		Resource: draft.Resource, ETag: draft.ETag, Title: "Restrict after a call", Summary: summary,
		Next: resourcePage(manifest.KindPolicy, draft.Resource.Head().Metadata.Name),
	})
}

func (q *request) enteredRestriction() (client.Restriction, error) {
	r := client.Restriction{
		After:   slices.Concat(q.r.Form["after"], q.words("after-tools")),
		Guarded: slices.Concat(q.r.Form["guarded"], q.words("guarded-tools")),
		Shadow:  q.Value("shadow") != "",
	}
	switch {
	case len(r.After) == 0:
		return r, invalidField("after-tools", "tick a server whose use sets off the rule, or name tools.")
	case len(r.Guarded) == 0:
		return r, invalidField("guarded-tools", "tick a server to restrict, or name tools.")
	}
	switch q.Value("then") {
	case "user":
		r.Approver = "user"
	case "role":
		r.Approver = q.Value("role")
		if r.Approver == "" {
			return r, invalidField("role", "name the role whose members approve.")
		}
	}
	within, err := q.duration("within")
	r.Within = time.Duration(within)
	return r, err
}
