// Package resources serves the configuration: reading resources, changing them, and the history of those changes.
//
// Every write takes one path, which is runChange in change.go. A kind has a file of its own name, and the others are grouped by prefix:
//
//	resource, apply      the routes that all kinds share, and that translate their requests into changes
//	change               planning and committing an atomic change
//	history, rollback    the revisions that changes leave, and undoing one
//	policy, access       previewing a change of the rules, and the changes that give and remove access
//	privilege, team      refusing a write that would give its author more authority
//	upstream, secret     upstreams, their secrets, and references to secrets in Vault
package resources

import (
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Config holds the dependencies besides those of route.Config.
type Config struct {
	Control  route.Sealer
	Session  route.Sealer
	Data     route.DataSealer
	Policies Policies
	Vault    Vault
}

// API serves the operations on resources.
type API struct {
	*route.Server
	Config
	kinds map[manifest.Kind]resourceKind
}

// New returns the API. The other subjects share its Server, because resources decide what is protected from their writes too.
func New(shared route.Config, cfg Config) *API {
	a := &API{Config: cfg, kinds: map[manifest.Kind]resourceKind{}}
	a.Server = route.New(shared, a.protect)
	return a
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	anyRole := route.Everyone.AndTeams()
	a.registerKinds(routes)

	route.Handle(routes, route.Operation(anyRole, http.MethodPost, wire.PathApply, "apply",
		"Create or replace many resources, authorizing each one"), a.serveApply)

	op := route.Operation(anyRole, http.MethodPost, wire.PathChanges, "change",
		"Create, replace and delete many resources atomically, authorizing each one.")
	op.MaxBodyBytes = wire.MaxChangeBytes
	op.BodyReadTimeout = 2 * time.Minute
	route.Handle(routes, op, a.serveChange)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathRevisions, "listRevisions",
		"List the revisions, newest first"), a.serveListRevisions)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathRevisions+"/{id}", "getRevision",
		"Get one revision with its documents"), a.serveGetRevision)

	route.Handle(routes, route.Operation(anyRole, http.MethodPost, wire.PathRevisions+"/{id}/rollback", "rollback",
		"Undo one revision as a new revision, authorizing each resource"), a.serveRollback)

	route.Handle(routes, route.Operation(route.Security.AndTeams(), http.MethodPost, wire.PathGrant, "grantAccess",
		"Give a caller access to an upstream or its tools, as one revision"), a.serveGrantAccess)
	route.Handle(routes, route.Operation(route.Security.AndTeams(), http.MethodPost, wire.PathWithdrawal, "withdrawAccess",
		"Take a tool or an upstream away from a caller, as one revision of the policies"), a.serveWithdrawAccess)
	route.Handle(routes, route.Operation(route.Security, http.MethodPost, wire.PathSwitch, "switchTool",
		"Switch a tool off for all callers, or on again, as one revision of the policies"), a.serveSwitchTool)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathWarnings, "listWarnings",
		"List the parts of resources that have no effect"), a.serveListWarnings)
}

// Policies is the policy engine, which decides what agents may do.
type Policies interface {
	MayUse(policy.Request) bool
	MayList(policy.Request) bool
	Current() (policy.Version, raftfsm.View)
	Check(r policy.Request) policy.Decision
	MissingGroups(policy.Request) []string
	BestOwnAgent(raftfsm.View, policy.Request) string
	HoldsOf(*raftfsm.Tool, time.Time) policy.Holds
	FormerNames(*raftfsm.Tool, time.Time) []string
	// Preview prepares a comparison of the decisions in two states.
	Preview(before, after raftfsm.View) *policy.Preview
}
