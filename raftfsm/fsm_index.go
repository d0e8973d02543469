package raftfsm

import (
	"encoding/binary"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Indexes are not stored, so a new one changes no format. An entry takes about 50 bytes on every node, and more if its key is not a string
// that the record holds anyway. No index enforces unique keys: commands check that before they write.
var (
	agentsByClient    = store.NewMultiIndex(tableAgents, func(a *Agent) []string { return a.Clients })
	selfServiceAgents = store.NewIndex(tableAgents, func(a *Agent) string { return flagKey(a.OffersSelfService()) })
	agentsForPeople   = store.NewIndex(tableAgents, func(a *Agent) string { return flagKey(len(a.Clients) > 0 || a.OffersSelfService()) })
	agentsByOwner     = store.NewIndex(tableAgents, func(a *Agent) string { return a.Owner })

	gatewayTokensByHash   = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return string(t.Hash[:]) })
	gatewayTokensByAgent  = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return t.Agent })
	gatewayTokensByUser   = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return t.User })
	gatewayTokensByName   = store.NewIndex(tableGatewayTokens, (*GatewayToken).nameForOperators)
	gatewayTokensBySignIn = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return t.Session })
	gatewayTokensByIssuer = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return t.IssuingUser })
	replacedGatewayTokens = store.NewIndex(tableGatewayTokens, func(t *GatewayToken) string { return flagKey(t.ReplacedBy != "") })

	adminTokensByHash   = store.NewIndex(tableAdminTokens, func(t *AdminToken) string { return string(t.Hash[:]) })
	adminTokensByIssuer = store.NewIndex(tableAdminTokens, func(t *AdminToken) string { return t.IssuedBy })
	adminTokensByName   = store.NewIndex(tableAdminTokens, func(t *AdminToken) string { return t.Name })
	adminTokensBySignIn = store.NewIndex(tableAdminTokens, func(t *AdminToken) string { return t.Session })
	adminTokensByUser   = store.NewIndex(tableAdminTokens, func(t *AdminToken) string { return t.User })

	credentialsBySubject       = store.NewIndex(tableCredentials, func(c *Credential) string { return c.Subject })
	credentialsByRefreshHash   = store.NewIndex(tableCredentials, func(c *Credential) string { return string(c.RefreshHash) })
	credentialsByRefreshTime   = store.NewIndex(tableCredentials, func(c *Credential) string { return timeKey(c.RefreshTime) })
	credentialsByClient        = store.NewIndex(tableCredentials, (*Credential).refreshingClient)
	credentialsByAsideDeadline = store.NewIndex(tableCredentials, func(c *Credential) string { return timeKey(c.asideDeadline()) })
	signInsByModifyIndex       = store.NewIndex(tableCredentials, (*Credential).signInOrder)

	pendingTokenRevocationsBySubject = store.NewIndex(tablePendingTokenRevocations, (*PendingTokenRevocation).subject)
	pendingTokenRevocationsByDueTime = store.NewIndex(tablePendingTokenRevocations, func(d *PendingTokenRevocation) string {
		return timeKey(d.DueTime)
	})

	revocationsByIndex   = store.NewIndex(tableRevocations, func(r *Revocation) string { return numberKey(r.CreateIndex) })
	revocationsBySubject = store.NewIndex(tableRevocations, func(r *Revocation) string { return r.Subject })
	revocationsByClient  = store.NewMultiIndex(tableRevocations, func(r *Revocation) []string { return r.Clients })

	joinTokensByIssuer = store.NewIndex(tableJoinTokens, (*JoinToken).issuer)

	requestsBySeq = store.NewIndex(tableRequests, func(r *request) string { return numberKey(r.Seq) })

	usersByBlockingSCIMUser = store.NewIndex(tableUsers, func(u *User) string { return u.BarredBy })
	usersBySub              = store.NewIndex(tableUsers, func(u *User) string { return u.Sub })
	usersByRepeatedClaim    = store.NewMultiIndex(tableUsers, (*User).repeatedClaimKeys)

	sessionsByHash = store.NewIndex(tableSessions, func(s *Session) string { return string(s.Hash[:]) })
	sessionsByUser = store.NewIndex(tableSessions, func(s *Session) string { return s.User })

	flowsByUser = store.NewIndex(tableFlows, func(f *Flow) string { return f.User })

	refreshFailuresByOutage = store.NewIndex(tableRefreshFailures, (*RefreshFailure).outageURL)

	registrationsByClient = store.NewIndex(tableRegistrations, func(r *Registration) string { return r.ClientID })

	codesByUser   = store.NewIndex(tableCodes, func(c *Code) string { return c.Authorization.User })
	codesBySignIn = store.NewIndex(tableCodes, func(c *Code) string { return c.Authorization.Session })

	scimUsersByName             = store.NewIndex(tableSCIMUsers, func(a *SCIMUser) string { return scimUserName(a.IdP, a.UserName) })
	scimUsersByProvider         = store.NewIndex(tableSCIMUsers, func(a *SCIMUser) string { return a.IdP })
	scimUsersByGroup            = store.NewMultiIndex(tableSCIMUsers, func(a *SCIMUser) []string { return a.Groups })
	scimUsersWithUnlistedEmails = store.NewIndex(tableSCIMUsers, func(a *SCIMUser) string {
		if a.mayHaveUnlistedEmails() {
			return a.IdP
		}
		return ""
	})

	groupsByName       = store.NewIndex(tableGroups, func(g *Group) string { return UserID(g.IdP, g.Name) })
	groupsByProvider   = store.NewIndex(tableGroups, func(g *Group) string { return g.IdP })
	groupsByExternalID = store.NewIndex(tableGroups, (*Group).externalKey)

	groupsByFormerName      = store.NewMultiIndex(tableGroups, func(g *Group) []string { return groupNameKeys(g.IdP, g.FormerNames) })
	scimUsersByDeletedGroup = store.NewMultiIndex(tableSCIMUsers, func(a *SCIMUser) []string { return groupNameKeys(a.IdP, a.DeletedGroups) })

	authorizationsByUser   = store.NewIndex(tableAuthorized, func(a *Authorization) string { return a.User })
	authorizationsByClient = store.NewIndex(tableAuthorized, func(a *Authorization) string { return a.Client })
	authorizationsBySignIn = store.NewIndex(tableAuthorized, func(a *Authorization) string { return a.Session })

	toolsByUpstream = store.NewIndex(tableTools, func(t *Tool) string { return t.Upstream })

	revisionsByStart = store.NewIndex(tableRevisions, func(r *Revision) string { return numberKey(r.Start) })
	editsByRevision  = store.NewIndex(tableEdits, func(e *Edit) string { return e.Revision })
	editsByResource  = store.NewIndex(tableEdits, func(e *Edit) string { return editedResource(e.Kind, e.Name) })

	approvalsByCaller = store.NewIndex(tableApprovals, func(a *Approval) string { return callerKey(a.Agent, a.User) })
	approvalsByUser   = store.NewIndex(tableApprovals, func(a *Approval) string { return a.User })
	liveApprovals     = store.NewIndex(tableApprovals, func(a *Approval) string { return flagKey(a.IsLive()) })
	deniedApprovals   = store.NewIndex(tableApprovals, func(a *Approval) string { return flagKey(a.State == ApprovalDenied) })

	dailyCountsByDay = store.NewIndex(tableDailyCounts, func(c *DailyCount) string { return dayPrefix(c.Day, c.Key.Kind) })

	callMarksByUser = store.NewIndex(tableCallMarks, func(r *CallMarks) string { return r.User })

	openServerSessions   = store.NewIndex(tableServerSessions, (*ServerSession).openOrder)
	serverSessionsByUser = store.NewIndex(tableServerSessions, func(s *ServerSession) string { return s.User })

	dormantDirectories = store.NewIndex(tableDormant, func(r *dormantRecord) string { return flagKey(r.Directory != nil) })
	dormantByPerson    = store.NewMultiIndex(tableDormant, (*dormantRecord).personKeys)

	blocksAsideByProvider = store.NewIndex(tableBlocksAside, func(b *BlockAside) string { return b.IdP })
)

// Commands accept a NUL byte in these keys. They have always matched such a key up to that byte, and must go on doing
// so, or replicas of different versions would diverge.
var (
	usersByMatchKey      = store.StopAtNUL(store.NewMultiIndex(tableUsers, (*User).matchKeys))
	scimUsersByMatchKey  = store.StopAtNUL(store.NewMultiIndex(tableSCIMUsers, (*SCIMUser).matchKeys))
	scimUsersByFormerKey = store.StopAtNUL(store.NewMultiIndex(tableSCIMUsers, (*SCIMUser).formerKeys))
	scimUsersByUser      = store.StopAtNUL(store.NewIndex(tableSCIMUsers, func(a *SCIMUser) string { return a.User }))
	sessionsBySignIn     = store.StopAtNUL(store.NewIndex(tableSessions, func(s *Session) string { return s.Provider }))
)

// numberKey returns a key that sorts as the number does.
func numberKey(n uint64) string {
	var key [8]byte
	binary.BigEndian.PutUint64(key[:], n)
	return string(key[:])
}

// timeKey is numberKey for a time in Unix milliseconds. It leaves a record whose time is unset out of the index.
func timeKey(t int64) string {
	if t <= 0 {
		return ""
	}
	return numberKey(uint64(t))
}

// flagKey puts all records that have a property under one key, and leaves the others out of the index.
func flagKey(isSet bool) string {
	if isSet {
		return "set"
	}
	return ""
}
