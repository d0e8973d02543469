package resources

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// protect refuses changes that would escalate the caller's privileges: changes to owner-only fields, and an operator's changes to anything
// that a Role or the Cluster marks as protected. A team gets only what TeamMay permits. Every admin write passes through it
// (see route.Server.Commit).
func (a *API) protect(ctx context.Context, c raftfsm.Command) error {
	may := route.Security
	who := route.Caller(ctx)
	if field := ownerOnlyField(a.Store.Read(), c); field != "" && who.Role != wire.RoleOwner {
		return errOwnersOnly(field)
	}
	if err := checkRecordingChange(who.Role, a.Store.Read(), c, a.Clock()); err != nil {
		return err
	}
	if v := a.Store.Read(); who.Role == wire.RoleTeam {
		err := TeamMay(v, who.TeamIn(v), c)
		if put, ok := c.(*raftfsm.PutUpstream); ok && err == nil {
			return a.refuseRevokedValues(v, who.TeamIn(v), put)
		}
		return err
	}
	isPersonsEdit := who.ByHand && who.Workload == nil // a job repeats its commands as blindly as its files
	if put, ok := c.(*raftfsm.PutUpstream); ok && !isPersonsEdit {
		if err := a.refuseRevokedKeys(a.Store.Read(), put); err != nil {
			return err
		}
	}
	if may.Permits(who.Role) {
		return nil
	}
	what := protectedBy(a.Store.Read(), c)
	if what == "" {
		return nil
	}
	a.Log.WarnContext(ctx, "admin change denied", "by", who.Short(), "role", who.Role, "protected", what)
	return huma.Error403Forbidden(fmt.Sprintf("%s is protected: use a token of the role %s", what, route.RoleList(may)))
}

func errOwnersOnly(field string) error {
	return huma.Error403Forbidden("only owners change " + field + ": leave it as it is, or use a token of the role owner")
}

// ownerOnlyField describes the owner-only field that c changes, or returns "" if it changes none.
func ownerOnlyField(v raftfsm.View, c raftfsm.Command) string {
	if field := lengthenedAllowance(v, c); field != "" {
		return field
	}
	var old, next raftfsm.Settings
	switch c := c.(type) {
	case *raftfsm.PutSettings:
		next = c.Settings
	case *raftfsm.DeleteSettings:
	case *raftfsm.BarPod:
		return "the bar on a pod"
	case *raftfsm.PutUpstream:
		if redirectsCloudIdentity(v, c) {
			return cloudIdentityFields
		}
		if redirectsRefs(v, c) {
			return "the destination of Vault secrets (a server's first reference, then its url, grant, authorization server, caCert and insecure)"
		}
		return ""
	default:
		return adminsField(v, c)
	}
	if s, ok := v.Settings(); ok {
		old = *s
	}
	// Owners sign in at this URL, and their codes are sent there. It is also the audience of the tokens with which workloads administer.
	if old.PublicURL != next.PublicURL && v.HasAdmins() {
		return "spec.publicURL while an identity provider has spec.admins"
	}
	if old.MCPURL != next.MCPURL { // every edge gets a certificate for this name
		return "spec.mcpURL"
	}
	if !slices.Equal(old.AllowedOrigins, next.AllowedOrigins) { // their pages reach the gateway from inside the users' network
		return "spec.allowedOrigins"
	}
	if old.NoAuditCopies != next.NoAuditCopies { // without copies, whoever can delete a node's disk can erase its records
		return "spec.auditCopies"
	}
	if !reflect.DeepEqual(old.PodVoters, next.PodVoters) {
		return "spec.podVoters"
	}
	if !slices.Equal(old.PodRegions, next.PodRegions) {
		return "spec.podRegions"
	}
	if !maps.EqualFunc(old.SecretPaths, next.SecretPaths, slices.Equal) {
		return "spec.secretPaths"
	}
	return ""
}

// protectedBy describes the protected field, role, label or user that c touches, or returns "". It checks the old record as well
// as the new one, or an operator could delete and recreate a record to remove its protection.
func protectedBy(v raftfsm.View, c raftfsm.Command) string {
	switch c := c.(type) {
	case *raftfsm.PutAgent:
		if c.Agent.SelfServiceMillis != v.AgentOrEmpty(c.Agent.Name).SelfServiceMillis {
			return "spec.selfService of agent " + c.Agent.Name
		}
		return cmp.Or(protectedAgent(v, &c.Agent), protectedAgent(v, v.AgentOrEmpty(c.Agent.Name)), protectedClient(v, &c.Agent))
	case *raftfsm.DeleteAgent:
		return protectedAgent(v, v.AgentOrEmpty(c.Name))
	case *raftfsm.PutGatewayToken:
		return cmp.Or(protectedAgent(v, v.AgentOrEmpty(c.Token.Agent)), protectedUser(v, c.Token.User))
	case *raftfsm.RotateGatewayToken:
		if old, ok := v.GatewayToken(c.Old); ok {
			return cmp.Or(protectedAgent(v, v.AgentOrEmpty(old.Agent)), protectedUser(v, old.User))
		}
	case *raftfsm.PutCredential: // the key decides in whose account the user's agents work
		return protectedUser(v, strings.TrimPrefix(c.Credential.Subject, raftfsm.UserSubject("")))
	case *raftfsm.PutUpstream:
		return protectedUpstream(v, c)
	case *raftfsm.DeleteUpstream:
		return protectedUpstream(v, &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: c.Name}})
	}
	return ""
}

// earlierAccessWarnings warns if an agent that is about to become protected already has tokens or clients. Their holder, possibly an
// operator, would then act as a protected agent.
func (a *API) earlierAccessWarnings(v raftfsm.View, name string) []string {
	agent := v.AgentOrEmpty(name)
	tokens, kept := lookup.LiveTokens(v, name, a.Clock())
	clients := len(agent.Clients)
	if tokens+clients == 0 || protectedAgent(v, agent) != "" {
		return nil
	}
	kept += " and " + wire.Count(clients, "client")
	return []string{fmt.Sprintf("agent %s keeps %s from before it was protected: `sallyport revoke agent %[1]s` revokes them", name, kept)}
}

// protectedAgent describes the agent's protected role or label, or returns "". Policies can grant access by either.
func protectedAgent(v raftfsm.View, agent *raftfsm.Agent) string {
	if role := protectedRoleOf(v, agent); role != "" {
		return fmt.Sprintf("the role %s of agent %s", role, agent.Name)
	}
	if key := protectedLabel(v, nil, agent.Labels); key != "" {
		return fmt.Sprintf("the label %s of agent %s", key, agent.Name)
	}
	return ""
}

// protectedRoleOf names a protected role of the agent, or returns "".
func protectedRoleOf(v raftfsm.View, agent *raftfsm.Agent) string {
	for r := range v.Roles() {
		if protectedByRole(r, agent) {
			return r.Name
		}
	}
	return ""
}

func protectedByRole(r *raftfsm.Role, agent *raftfsm.Agent) bool {
	return r.Protected && (slices.Contains(agent.Roles, r.Name) || slices.Contains(r.Agents, agent.Name))
}

// protectedUser describes the protection that stops operators from issuing tokens for a user, or returns "". A protected role with groups
// protects all users of their identity provider, because any of them could join a group while the token is valid.
func protectedUser(v raftfsm.View, id string) string {
	if id == "" {
		return ""
	}
	if v.ProtectsUsers() {
		return "acting for users"
	}
	idp, _, _ := strings.Cut(id, "#")
	ofProvider := func(group string) bool { return strings.HasPrefix(group, idp+"#") }
	for r := range v.Roles() {
		if r.Protected && (slices.Contains(r.Users, id) || slices.ContainsFunc(r.Groups, ofProvider)) {
			return fmt.Sprintf("the role %s, which user %s has or can get through a group,", r.Name, id)
		}
	}
	return ""
}

// protectedUpstream describes the protected part of an upstream that c changes, or returns "".
func protectedUpstream(v raftfsm.View, c *raftfsm.PutUpstream) string {
	next := &c.Upstream
	old, ok := v.Upstream(next.Name)
	if !ok {
		old = &raftfsm.Upstream{}
	}
	if key := protectedLabel(v, old.Labels, next.Labels); key != "" {
		return fmt.Sprintf("the label %s of server %s", key, next.Name)
	}
	key := protectedLabel(v, nil, next.Labels)
	if key == "" {
		return ""
	}
	field := raftfsm.FirstChange(old, next, raftfsm.AffectsAddress, raftfsm.AffectsClaims, raftfsm.AffectsCloud)
	switch {
	case c.Query != nil || overridesQuery(old, next):
		field = "Query"
	case old.Pin && !next.Pin:
		field = "Pin"
	case field == "":
		return ""
	}
	return fmt.Sprintf("the %s of server %s, which has the label %s,", strings.ToLower(field), next.Name, key)
}

// overridesQuery reports whether next adds a credential parameter that the URL already has. The upstream could prefer it to the URL's.
func overridesQuery(old, next *raftfsm.Upstream) bool {
	_, shown, _ := strings.Cut(next.Address(), "?")
	query, _ := url.ParseQuery(shown) // returns the parameters that it could parse
	for name := range query {
		same := func(parameter string) bool { return strings.EqualFold(parameter, name) }
		if slices.ContainsFunc(next.Parameters, same) && !slices.ContainsFunc(old.Parameters, same) {
			return true
		}
	}
	return false
}

// protectedLabel returns the key of a protected label that differs between before and after, or "" if there is none.
func protectedLabel(v raftfsm.View, before, after map[string]string) string {
	settings, ok := v.Settings()
	if !ok {
		return ""
	}
	all := slices.Contains(settings.ProtectedLabels, raftfsm.AnyLabel)
	for _, labels := range []map[string]string{before, after} {
		for _, key := range slices.Sorted(maps.Keys(labels)) {
			old, had := before[key]
			value, has := after[key]
			if (had != has || old != value) && (all || slices.Contains(settings.ProtectedLabels, key)) {
				return key
			}
		}
	}
	return ""
}
