package adminconsole

import (
	"maps"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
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
	public   bool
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
		"POST signout":        {handle: signOut, harmless: true},

		"GET ":             {handle: overviewPage},
		"GET find":         {handle: findPage},
		"GET audit":        {handle: auditPage, operation: "searchAudit"},
		"GET audit/record": {handle: recordPage, operation: "searchAudit"},
		"GET audit/export": {handle: exportAudit, operation: "searchAudit"},

		"GET approvals":            {handle: approvalsPage, operation: "listApprovals"},
		"POST approvals/withdraw":  {handle: withdrawApproval, operation: "withdrawApproval"},
		"GET credentials":          {handle: credentialsPage},
		"POST credentials/refresh": {handle: refreshCredential, operation: "refreshCredential"},
		"POST tokens/rotate":       {handle: rotateToken, operation: "rotateToken"},
		"POST revoke":              {handle: revoke, operation: "revoke"},
		"GET revocation":           {handle: revocationPage},
		"POST admit":               {handle: admit, operation: "admit"},

		"GET agents":        {handle: agentsPage},
		"POST agents":       {handle: createAgent, again: agentsPage, operation: "putAgent"},
		"GET agents/show":   {handle: orAbsent("Agent", "name", agentPage)},
		"POST agents/roles": {handle: setRoles, again: agentPage, operation: "putAgent"},
		"POST agents/token": {handle: issueToken, again: agentPage, operation: "issueToken"},
		"GET agents/permit": {handle: giveToAgentPage},

		"GET history":           {handle: historyPage},
		"GET history/show":      {handle: orAbsent("Revision", "id", revisionPage)},
		"GET history/rollback":  {handle: rollbackPage},
		"POST history/rollback": {handle: rollBack, operation: "rollback"},

		"GET policies":  {handle: policiesPage},
		"GET try":       {handle: tryPage},
		"POST try/json": {handle: editAsJSON, harmless: true},
		"POST try":      {handle: tryCall, again: tryPage, operation: "issueToken"},

		"POST try/check": {handle: checkAccess, again: tryPage, harmless: true},

		"GET nodes":           {handle: nodesPage},
		"POST nodes/token":    {handle: createJoinToken, again: nodesPage, operation: "createJoinToken"},
		"POST nodes/withdraw": {handle: withdrawJoinToken, operation: "deleteJoinToken"},
		"POST nodes/promote":  {handle: promoteNode, operation: "promoteMember"},
		"POST nodes/transfer": {handle: transferLeadership, operation: "transferLeadership"},
		"POST nodes/remove":   {handle: removeNode, operation: "removeMember"},
		"GET keys":            {handle: keysPage},
		"POST keys/rotate":    {handle: rotateKeys, operation: "rotateKeys"},
		"POST keys/ca":        {handle: rotateCA, operation: "rotateCA"},
		"POST keys/backup":    {handle: saveBackup, operation: "saveBackup"},
	}
	maps.Copy(all, peopleRoutes())
	maps.Copy(all, upstreamRoutes())
	maps.Copy(all, settingsRoutes())
	maps.Copy(all, configureRoutes())
	for _, k := range manifest.Kinds() {
		e := editor{k}
		all["GET "+e.Path()] = route{handle: e.list}
		all["GET "+e.Path()+"/edit"] = route{handle: orAbsent(string(k), "name", e.open)}
		all["POST "+e.Path()+"/check"] = route{handle: e.check, harmless: true}
		all["POST "+e.Path()+"/edit"] = route{handle: e.apply, operation: "put" + string(k)}
		all["POST "+e.Path()+"/delete"] = route{handle: e.delete, operation: "delete" + string(k)}
	}
	for key, rule := range teamRules() {
		open := all[key]
		open.teams = rule
		all[key] = open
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
