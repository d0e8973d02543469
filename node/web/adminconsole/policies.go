package adminconsole

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// shadowWindow is how many of the newest calls are searched for those that a shadow (trial) policy would decide differently.
const shadowWindow = 1000

func policiesPage(q *request) error {
	if q.Value("tool") != "" { // the former address of this question
		return q.done(link("try", "agent", q.Value("agent"), "user", q.Value("user"), "tool", q.Value("tool")), "")
	}
	list, err := listResources[manifest.Policy](q, manifest.KindPolicy, "policies")
	if err != nil {
		return err
	}
	overrides, err := q.overridesOf(list.Items...)
	if err != nil {
		return err
	}
	d := data{"List": list, "Overrides": overrides}
	if q.WhyNotAllRecords() == "" && slices.ContainsFunc(list.Items, func(p *manifest.Policy) bool { return p.Spec.Shadow }) {
		found, err := q.api.SearchAudit(q.ctx, client.AuditQuery{Kind: "use", Limit: shadowWindow})
		d["Window"] = shadowWindow
		if found.Older != "" { // recorded arguments can shorten the page
			d["Window"] = len(found.Records)
		}
		differing := slices.DeleteFunc(found.Records, func(r wire.AuditRecord) bool { return r.Shadow == "" })
		slices.Reverse(differing)
		found.Records = differing[:min(len(differing), pageSize)]
		d["Audit"] = found
		d["AuditProblem"] = err
		d["Differing"] = len(differing)
	}
	return q.render("policies", "Policies", d)
}
