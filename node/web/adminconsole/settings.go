package adminconsole

import (
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// settingsRoutes returns the routes of the settings pages.
func settingsRoutes() map[string]route {
	return map[string]route{
		"GET settings": {handle: settingsPage, tab: tabGeneral, teams: anyTeam},
		"POST settings": {
			handle: issueAdminToken, again: settingsPage, operation: "issueAdminToken", tab: tabGeneral,
			replaceToken: replaceByReissuing("role", "team", "label", "ttl"),
		},

		"POST settings/webhook":        {handle: setEventWebhook, again: settingsPage, operation: "putCluster", tab: tabGeneral},
		"POST settings/webhook/remove": {handle: removeEventWebhook, operation: "putCluster", tab: tabGeneral},

		"GET providers":          {handle: providersPage, tab: tabSignIn},
		"POST providers/address": {handle: setAddress, again: providersPage, operation: "putCluster", tab: tabSignIn},
		"POST providers/origins": {handle: setAllowedOrigins, again: providersPage, operation: "putCluster", tab: tabSignIn},
		"GET providers/show":     {handle: orAbsent("IdentityProvider", "name", providerPage), tab: tabSignIn},
		"GET providers/edit":     {handle: providerFormPage, tab: tabSignIn},
		"POST providers/edit":    {handle: saveProvider, again: providerFormPage, operation: "putIdentityProvider", tab: tabSignIn},
		"POST providers/test":    {handle: testIssuer, operation: "discoverIssuer", repeatable: true, tab: tabSignIn},
	}
}

func settingsPage(q *request) (err error) {
	d := data{"Kinds": manifest.Kinds()}
	if q.Self.Needs["listAdminTokens"] == "" {
		d["AdminTokens"], err = q.api.AdminTokenPage(q.ctx, q.page())
		if err != nil {
			return err
		}
	}
	if q.team == nil {
		d["Cluster"], d["ETag"], err = q.clusterSettings()
		if err != nil {
			return err
		}
		d["IsEditingWebhook"] = q.r.PostForm.Has("eventWebhook")
		d["Webhook"], err = q.eventWebhookCondition()
		if err != nil {
			return err
		}
	}
	if q.r.Method == http.MethodPost {
		q.Here = link("settings")
	}
	return q.render("settings", "Settings", d)
}

func issueAdminToken(q *request) error {
	ttl, err := q.duration("ttl")
	if err != nil {
		return err
	}
	if old := q.Value("replaces"); old != "" {
		if _, err := q.api.Revoke(q.ctx, wire.RevocationRequest{Kind: "token", ID: old, Reason: "replaced in the console"}); err != nil {
			return err
		}
	}
	issued, err := q.api.IssueAdminToken(q.ctx, wire.AdminTokenRequest{
		Role: wire.Role(q.Value("role")), Team: q.Value("team"), Name: q.Value("label"), TTL: ttl,
	})
	if err != nil {
		return err
	}
	command := "sallyport token issue --admin " + string(issued.Role)
	if issued.Team != "" {
		command += " --team " + issued.Team
	}
	return q.showIssued("Admin token", issued.ID, issued.Name, data{"Token": issued, "Command": command})
}
