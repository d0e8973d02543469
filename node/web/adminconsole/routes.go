package adminconsole

import (
	"maps"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

type handler func(*request) error

// route is a page or the target of a form.
type route struct {
	handle handler
	// operation is the id of the API operation that the route calls. It is used only to disable controls: the API enforces access.
	operation string
	// again redisplays the form after an error, with the entered values.
	again handler
	// harmless marks a POST that a read-only console also accepts.
	harmless bool
	// repeatable marks another POST that needs no one-time value, because it has the same effect when it is sent again.
	repeatable bool
	// replaceToken is set if the route issues a token. It returns the button that a second submission offers.
	replaceToken func(q *request, tokenID string) (action, error)
	public       bool
	// takesFile marks a POST whose form may have a file.
	takesFile bool
	// tab is the label of the tab that the menu marks as current. It is empty for a page such as the search results.
	tab string
	// teams is nil if the route is closed to teams.
	teams teamRule
}

// routes returns all routes, keyed by method and path relative to Path.
func routes() map[string]route {
	all := map[string]route{
		"GET signin":          {handle: signInPage, public: true},
		"GET signin/callback": {handle: signInByRedirect, again: signInPage, public: true},
		"POST signin/code":    {handle: signInByCode, again: signInPage, public: true, harmless: true},
		"POST signin":         {handle: signInByToken, again: signInPage, public: true, harmless: true},
		"POST signout":        {handle: signOut, harmless: true, teams: anyTeam},

		"GET ":             {handle: overviewPage, tab: tabOverview, teams: anyTeam},
		"GET find":         {handle: findPage, teams: anyTeam},
		"GET audit":        {handle: auditPage, operation: "searchAudit", tab: tabAudit, teams: namesOwnCalls},
		"GET audit/record": {handle: recordPage, operation: "searchAudit", tab: tabAudit, teams: namesOwnCalls},
		"GET audit/csv":    {handle: exportAuditCSV, operation: "searchAudit", tab: tabAudit, teams: namesOwnCalls},
		"GET audit/export": {handle: exportAudit, operation: "searchAudit", tab: tabAudit, teams: namesOwnCalls},

		"GET approvals":            {handle: approvalsPage, operation: "listApprovals", tab: tabApprovals, teams: anyTeam},
		"POST approvals/withdraw":  {handle: withdrawApproval, operation: "withdrawApproval", tab: tabApprovals},
		"GET credentials":          {handle: credentialsPage, tab: tabCredentials, teams: anyTeam},
		"POST credentials/refresh": {handle: refreshCredential, operation: "refreshCredential", tab: tabCredentials, teams: namesOwnCredential},
		"POST tokens/rotate":       {handle: rotateToken, operation: "rotateToken", replaceToken: replaceByRotating, teams: changesAgent},

		// Recording a one-time value needs a leader, and a revocation must not.
		"POST revoke":    {handle: revoke, operation: "revoke", repeatable: true, teams: (*request).canRevoke},
		"GET revocation": {handle: revocationPage, teams: anyTeam},
		"POST admit":     {handle: admit, operation: "admit"},

		"GET agents":        {handle: agentsPage, tab: tabAgents, teams: anyTeam},
		"POST agents":       {handle: createAgent, again: agentsPage, operation: "putAgent", tab: tabAgents, teams: anyTeam},
		"GET agents/show":   {handle: orAbsent("Agent", "name", agentPage), tab: tabAgents, teams: anyTeam},
		"POST agents/roles": {handle: setRoles, again: agentPage, operation: "putAgent", tab: tabAgents, teams: changesAgent},
		"POST agents/token": {
			handle: issueToken, again: agentPage, operation: "issueToken", replaceToken: replaceByRotating, tab: tabAgents, teams: changesAgent,
		},
		"GET agents/permit": {handle: giveToAgentPage, tab: tabAgents, teams: anyTeam},

		"GET history":           {handle: historyPage, tab: tabHistory, teams: anyTeam},
		"GET history/show":      {handle: orAbsent("Revision", "id", revisionPage), tab: tabHistory, teams: anyTeam},
		"GET history/rollback":  {handle: rollbackPage, tab: tabHistory, teams: anyTeam},
		"POST history/rollback": {handle: rollBack, again: rollbackPage, operation: "rollback", tab: tabHistory, teams: anyTeam},

		"GET policies":  {handle: policiesPage, tab: tabPolicies, teams: anyTeam},
		"GET try":       {handle: tryPage, tab: tabTry, teams: callsAsOwnAgent},
		"POST try/json": {handle: editAsJSON, harmless: true, tab: tabTry, teams: anyTeam},
		"POST try":      {handle: tryCall, again: tryPage, operation: "issueToken", tab: tabTry, teams: anyTeam},

		"GET policies/restrict":  {handle: restrictPage, tab: tabPolicies},
		"POST policies/restrict": {handle: restrict, again: restrictPage, operation: "putPolicy", tab: tabPolicies},

		"POST try/check": {handle: checkAccess, again: tryPage, harmless: true, tab: tabTry},

		"GET nodes": {handle: nodesPage, tab: tabNodes},
		"POST nodes/token": {
			handle: createJoinToken, again: nodesPage, operation: "createJoinToken", tab: tabNodes,
			replaceToken: replaceByReissuing("role", "ttl", "regions"),
		},
		"POST nodes/withdraw": {handle: withdrawJoinToken, operation: "deleteJoinToken", tab: tabNodes},
		"POST nodes/promote":  {handle: promoteNode, operation: "promoteMember", tab: tabNodes},
		"POST nodes/transfer": {handle: transferLeadership, operation: "transferLeadership", tab: tabNodes},
		"POST nodes/remove":   {handle: removeNode, operation: "removeMember", repeatable: true, tab: tabNodes},
		"GET keys":            {handle: keysPage, tab: tabKeys},
		"POST keys/rotate":    {handle: rotateKeys, operation: "rotateKeys", tab: tabKeys},
		"POST keys/ca":        {handle: rotateCA, operation: "rotateCA", tab: tabKeys},
		"POST keys/backup":    {handle: saveBackup, operation: "saveBackup", repeatable: true, tab: tabKeys},
	}
	maps.Copy(all, peopleRoutes())
	maps.Copy(all, upstreamRoutes())
	maps.Copy(all, settingsRoutes())
	maps.Copy(all, configureRoutes())
	maps.Copy(all, toolsetRoutes())
	maps.Copy(all, editorRoutes())
	return all
}

// FormPaths returns all paths that accept a form, relative to Path, so that a test can try each.
func FormPaths() (paths []string) {
	for key := range routes() {
		if path, isForm := strings.CutPrefix(key, "POST "); isForm {
			paths = append(paths, path)
		}
	}
	return paths
}

// editorRoutes returns the routes that list, show and delete the resources of each kind, and edit them as YAML.
func editorRoutes() map[string]route {
	all := map[string]route{}
	for _, k := range manifest.Kinds() {
		e, tab, changes := editor{k}, pagesOf(k).tab, changesResource(k)
		all["GET "+e.Path()] = route{handle: e.list, tab: tab, teams: anyTeam}
		all["GET "+e.Path()+"/edit"] = route{handle: orAbsent(string(k), "name", e.open), tab: tab, teams: changes}
		all["POST "+e.Path()+"/check"] = route{handle: e.check, harmless: true, tab: tab, teams: changes}
		all["POST "+e.Path()+"/edit"] = route{handle: e.apply, again: e.reopen, operation: "put" + string(k), tab: tab, teams: changes}
		all["GET "+e.Path()+"/delete"] = route{handle: e.confirmDeletion, operation: "delete" + string(k), tab: tab, teams: changes}
		all["POST "+e.Path()+"/delete"] = route{handle: e.delete, operation: "delete" + string(k), tab: tab, teams: changes}
		if pagesOf(k).page == "" {
			all["GET "+e.Path()+"/show"] = route{handle: orAbsent(string(k), "name", e.showResource), tab: tab, teams: anyTeam}
		}
	}
	return all
}

// Why returns the reason that the signed-in user cannot use a route, or "" if they can.
func (q *request) Why(key string) string {
	route := q.console.routes[key]
	if q.console.ReadOnly && strings.HasPrefix(key, http.MethodPost) && !route.harmless {
		return "the console is read-only"
	}
	if q.team != nil && route.teams == nil {
		return "teams cannot do this"
	}
	if role, refused := q.Self.Needs[route.operation]; refused {
		return "needs the role " + string(role)
	}
	return ""
}
