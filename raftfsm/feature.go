package raftfsm

// Feature is a behaviour or a format that waits until an upgrade is finished, because an earlier release would not understand it or would
// apply the log differently. Its number is never stored.
//
// Search for a feature's name to find what the cluster does without it. Those branches stay, because a cluster can be held at an earlier
// release, and old logs are replayed. A feature that only adds a field may have no check: the field's since tag refuses the write.
type Feature int

// The features, grouped by level, in the order in which operators see them. Those without a comment are described in the table below.
const (
	FeatureHistoryComparison Feature = iota
	FeatureBackupsForAllVoters
	FeatureBackupRecords
	FeatureDormantUsers
	FeatureReturnToApp
	FeatureFormerGroupNames
	FeatureContactAtRefresh
	FeatureShortAccessTokens
	FeatureRefreshTokenSuccessors
	FeatureSuspension
	FeatureAccountGrace
	FeatureLastingBlocks
	FeatureRetiredClients
	FeatureLastingCredentialRevocations
	FeatureAdminTokenTracing
	FeatureRefreshTrial
	FeatureUnconfirmedUsers
	FeatureAuditHeadsByCluster
	FeatureClosedPins
	FeatureRuleEndDates
	FeatureFormerSCIMNames         // a SCIM user keeps the names that it had before
	FeatureAliasStanding           // blocks, admissions and revocations apply to all ids of a person
	FeatureLastingRevocationTimes  // User.RevokedTime is kept when a block returns, and advanced by an erasure
	FeatureGroupsOutlastRevocation // revoking a user keeps User.Groups
	FeatureProviderTokenIndexes    // an identity provider has PeopleIndex and ClaimsIndex
	FeatureRestoreIndex            // Cluster.RestoreIndex keeps a restore from superseding an uncommitted revocation
	FeatureFirstGeneration         // a credential records the generation at which its account was connected
	FeatureRenewalWindow           // a credential records its RenewalWindow
	FeatureUnreadableAttributes    // an attribute that cannot be read is stored as a marker
	FeatureLastCallsAtVoters       // voters add users' last calls to the list of who can use what

	FeatureSignInRefusal
	FeatureWithdrawnClaims
	FeatureLoginHandover
	FeatureReturnUnderNewLogin
	FeatureSubjectChangeGrace
	FeatureFormerProvisioningTokens
	FeatureRetiredNodes
	FeatureSharedAccounts
	FeatureSelfServiceTokens
	FeatureDenyRules
	FeatureRulesForEveryone

	FeatureAllowedOrigins
	FeatureSignInDemands
	FeatureKeptOwnTokens
	FeatureEditsByHand
	FeatureDenyEveryone
	FeatureTokensWithoutAudience
	FeatureProbeSetting
	FeatureEventWebhook
	FeatureSecretClass
	FeatureRecordedCalls
	FeatureRegionalRequests

	FeatureSessionsFollowKeys
	FeatureRemovedNodeAllowance
	FeatureRestrictionsByHand // the history records Edit.LeavesFiles and Edit.Implied
	FeaturePathKeys
	FeatureRestingAccounts
	FeatureSlimSignIns
	FeatureHourLongTokens
	FeaturePublicClients // an authorization records IsPublicClient
	FeatureEarlierCalls
	FeatureAccountExpiry

	FeatureRevokedClients
	FeatureProtectedUsers
	FeatureTokenIssuers
	FeatureDenyUnless
	FeatureDailySignIn
	FeatureRenamedTools
	FeatureSessionsFollowClients
	FeatureAuditCopies
	FeatureClientPerServer
	FeatureClientEnds
	FeatureRefreshFailures
	FeatureWorkloads
	FeatureWorkloadAdmins
	FeatureRESTAPIs
	FeatureOneTimeForms

	featureCount
)

// features has a row for each feature. A released level must never change. The text names the feature for operators, and needs a row in
// docs/reference/upgrades.md. A feature without a text is not listed.
var features = [featureCount]struct {
	level uint16
	text  string
}{
	FeatureHistoryComparison:            {12, "detection of diverged Raft logs"},
	FeatureBackupsForAllVoters:          {12, "decrypting a backup with any voter's key"},
	FeatureBackupRecords:                {12, "warnings about overdue backups"},
	FeatureDormantUsers:                 {12, "keeping the users of a removed identity provider"},
	FeatureReturnToApp:                  {12, "redirecting users back to your app"},
	FeatureFormerGroupNames:             {12, "tracking renamed groups"},
	FeatureContactAtRefresh:             {12, "updating email addresses between sign-ins"},
	FeatureShortAccessTokens:            {12, "shorter access tokens"},
	FeatureRefreshTokenSuccessors:       {12, "tolerating a reused refresh token"},
	FeatureSuspension:                   {12, "suspending users"},
	FeatureAccountGrace:                 {12, "keeping connected accounts after a password change or deactivation"},
	FeatureLastingBlocks:                {12, "keeping users blocked when their ids change"},
	FeatureRetiredClients:               {12, "revoking a removed OAuth client's tokens"},
	FeatureLastingCredentialRevocations: {12, "remembering a removed server's revocations"},
	FeatureAdminTokenTracing:            {12, "revoking whole chains of admin tokens"},
	FeatureRefreshTrial:                 {12, "retrying single-use refresh tokens"},
	FeatureUnconfirmedUsers:             {12, "rechecking users after a restore"},
	FeatureAuditHeadsByCluster:          {12, "verifying a rebuilt cluster's audit log"},
	FeatureClosedPins:                   {12, "reviewing a pinned server's new tools"},
	FeatureRuleEndDates:                 {12, "expiring rules"},
	FeatureFormerSCIMNames:              {level: 12},
	FeatureAliasStanding:                {level: 12},
	FeatureLastingRevocationTimes:       {level: 12},
	FeatureGroupsOutlastRevocation:      {level: 12},
	FeatureProviderTokenIndexes:         {level: 12},
	FeatureRestoreIndex:                 {level: 12},
	FeatureFirstGeneration:              {level: 12},
	FeatureRenewalWindow:                {level: 12},
	FeatureUnreadableAttributes:         {level: 12},
	FeatureLastCallsAtVoters:            {level: 12},

	FeatureSignInRefusal:            {13, "signing out users whom the identity provider rejects"},
	FeatureWithdrawnClaims:          {13, "dropping outdated groups and attributes"},
	FeatureLoginHandover:            {13, "clearing a reassigned login's groups"},
	FeatureReturnUnderNewLogin:      {13, "rehiring a person under a new login"},
	FeatureSubjectChangeGrace:       {13, "undoing a wrong SCIM mapping"},
	FeatureFormerProvisioningTokens: {13, "warnings about outdated SCIM tokens"},
	FeatureRetiredNodes:             {13, "keeping MCP sessions when a node is removed"},
	FeatureSharedAccounts:           {13, "shared accounts"},
	FeatureSelfServiceTokens:        {13, "self-service tokens"},
	FeatureDenyRules:                {13, "deny rules"},
	FeatureRulesForEveryone:         {13, "rules for everyone"},

	FeatureAllowedOrigins:        {14, "allowed origins for web apps"},
	FeatureSignInDemands:         {14, "keeping self-service tokens when a user must sign in again"},
	FeatureKeptOwnTokens:         {14, "keeping self-service tokens when their agent is edited"},
	FeatureEditsByHand:           {14, "protecting manual edits from pipelines"},
	FeatureDenyEveryone:          {14, "deny rules for everyone"},
	FeatureTokensWithoutAudience: {14, "machine tokens without an audience"},
	FeatureProbeSetting:          {14, "health probes"},
	FeatureEventWebhook:          {14, "the event webhook"},
	FeatureSecretClass:           {14, "redacting secrets"},
	FeatureRecordedCalls:         {14, "recording calls"},
	FeatureRegionalRequests:      {14, "testing a server from its own region"},

	FeatureSessionsFollowKeys:   {15, "moving all open sessions to a new key"},
	FeatureRemovedNodeAllowance: {15, "knowing that a removed node has stopped"},
	FeatureRestrictionsByHand:   {level: 15},
	FeaturePathKeys:             {15, "sealing a key in a URL's path"},
	FeatureRestingAccounts:      {15, "letting idle accounts rest"},
	FeatureSlimSignIns:          {15, "storing less for each sign-in"},
	FeatureHourLongTokens:       {15, "access tokens that last an hour"},
	FeaturePublicClients:        {level: 15},
	FeatureEarlierCalls:         {15, "rules that remember earlier calls"},
	FeatureAccountExpiry:        {15, "warnings before a shared account expires"},

	FeatureRevokedClients:        {16, "remembering a revoked agent's clients"},
	FeatureProtectedUsers:        {16, "protectedUsers by default, which stops operators from getting tokens for users"},
	FeatureTokenIssuers:          {16, "revoking the tokens that a leaver has issued for users"},
	FeatureDenyUnless:            {16, "deny rules that limit arguments"},
	FeatureDailySignIn:           {16, "daily sign-ins for people whom the identity provider cannot confirm"},
	FeatureRenamedTools:          {16, "noticing renamed and dropped tools"},
	FeatureSessionsFollowClients: {16, "sessions that follow their client to any node"},
	FeatureAuditCopies:           {16, "copies of the audit log on voters"},
	FeatureClientPerServer:       {16, "a separate OAuth client for each server"},
	FeatureClientEnds:            {16, "warnings before a public OAuth client may expire"},
	FeatureRefreshFailures:       {16, "reporting a failed refresh until the next token"},
	FeatureWorkloads:             {16, "telling an agent's workloads apart"},
	FeatureWorkloadAdmins:        {16, "admin roles for CI jobs"},
	FeatureRESTAPIs:              {16, "REST APIs as servers"},
	FeatureOneTimeForms:          {16, "forms that act once"},
}

// Level returns the command level at which the feature begins.
func (f Feature) Level() uint16 { return features[f].level }

// Text names the feature for operators. It is empty if the feature is not listed.
func (f Feature) Text() string { return features[f].text }

// Has reports whether the cluster has reached the feature's level. The answer never changes back to false. It is false while a node has not
// loaded its state.
func (v View) Has(f Feature) bool { return v.UsesLevel(f.Level()) }

// DescribeFeaturesAbove returns the texts of the features that a cluster lacks while it is held at a level.
func DescribeFeaturesAbove(level uint16) []string {
	var texts []string
	for _, f := range features {
		if f.level > level && f.text != "" {
			texts = append(texts, f.text)
		}
	}
	return texts
}
