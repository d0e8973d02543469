package raftfsm

// Feature is a behaviour or a format that waits until an upgrade is finished, because an earlier release would not understand it or would
// apply the log differently. Its number is never stored.
//
// Search for a feature's name to find what the cluster does without it. A feature that only adds a field needs no check: the field's since
// tag refuses the write.
//
// Only the previous release can hold an upgrade, but features up to ReleasedLevel keep their checks if they decide what is written to the
// log or how it is applied. Old logs are replayed, and a stopped cluster of an older release serves calls at its old level until every
// node has started again or been removed. A node that returns with its old program still applies the log, but need not accept newer
// tokens or requests.
type Feature int

// The features, grouped by level. Those of the newest level are described in the table below, in the order in which operators see them.
const (
	FeatureHistoryComparison            Feature = iota
	FeatureBackupsForAllVoters                  // voters publish the keys for which others encrypt backups
	FeatureBackupRecords                        // warnings about overdue backups
	FeatureDormantUsers                         // keeping the users of a removed identity provider
	FeatureFormerGroupNames                     // tracking renamed groups
	FeatureContactAtRefresh                     // updating email addresses between sign-ins
	FeatureRefreshTokenSuccessors               // tolerating a reused refresh token
	FeatureSuspension                           // suspending users
	FeatureAccountGrace                         // keeping connected accounts after a password change or deactivation
	FeatureLastingBlocks                        // keeping users blocked when their ids change
	FeatureRetiredClients                       // revoking a removed OAuth client's tokens
	FeatureLastingCredentialRevocations         // remembering a removed server's revocations
	FeatureAdminTokenTracing                    // revoking whole chains of admin tokens
	FeatureRefreshTrial                         // retrying single-use refresh tokens
	FeatureUnconfirmedUsers                     // rechecking users after a restore
	FeatureAuditHeadsByCluster                  // verifying a rebuilt cluster's audit log
	FeatureClosedPins                           // reviewing a pinned server's new tools
	FeatureFormerSCIMNames                      // a SCIM user keeps the names that it had before
	FeatureAliasStanding                        // blocks, admissions and revocations apply to all ids of a person
	FeatureLastingRevocationTimes               // User.RevokedTime is kept when a block returns, and advanced by an erasure
	FeatureGroupsOutlastRevocation              // revoking a user keeps User.Groups
	FeatureProviderTokenIndexes                 // an identity provider has PeopleIndex and ClaimsIndex
	FeatureRestoreIndex                         // Cluster.RestoreIndex keeps a restore from superseding an uncommitted revocation
	FeatureFirstGeneration                      // a credential records the generation at which its account was connected
	FeatureRenewalWindow                        // a credential records its RenewalWindow
	FeatureUnreadableAttributes                 // an attribute that cannot be read is stored as a marker

	FeatureSignInRefusal            // signing out users whom the identity provider rejects
	FeatureWithdrawnClaims          // dropping outdated groups and attributes
	FeatureLoginHandover            // clearing a reassigned login's groups
	FeatureReturnUnderNewLogin      // rehiring a person under a new login
	FeatureSubjectChangeGrace       // undoing a wrong SCIM mapping
	FeatureFormerProvisioningTokens // warnings about outdated SCIM tokens
	FeatureRetiredNodes             // keeping MCP sessions when a node is removed
	FeatureSharedAccounts           // shared accounts
	FeatureDenyRules                // deny rules
	FeatureRulesForEveryone         // rules for everyone

	FeatureAllowedOrigins        // allowed origins for web apps
	FeatureSignInDemands         // keeping self-service tokens when a user must sign in again
	FeatureKeptOwnTokens         // keeping self-service tokens when their agent is edited
	FeatureEditsByHand           // protecting manual edits from pipelines
	FeatureDenyEveryone          // deny rules for everyone
	FeatureTokensWithoutAudience // machine tokens without an audience
	FeatureProbeSetting          // health probes
	FeatureEventWebhook          // the event webhook
	FeatureSecretClass           // redacting secrets

	FeatureSessionsFollowKeys   // moving all open sessions to a new key
	FeatureRemovedNodeAllowance // knowing that a removed node has stopped
	FeatureRestrictionsByHand   // the history records Edit.LeavesFiles and Edit.Implied
	FeaturePathKeys             // sealing a key in a URL's path
	FeatureRestingAccounts      // letting idle accounts rest
	FeatureSlimSignIns          // storing less for each sign-in
	FeaturePublicClients        // an authorization records IsPublicClient
	FeatureEarlierCalls         // rules that remember earlier calls
	FeatureAccountExpiry        // warnings before a shared account expires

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
	FeatureAgentSuspension

	featureCount
)

// features has a row for each feature. A released level must never change. Above ReleasedLevel, a text names the feature for operators,
// and needs a row in docs/reference/upgrades.md. A feature without a text is not listed.
var features = [featureCount]struct {
	level uint16
	text  string
}{
	FeatureHistoryComparison:            {level: 12},
	FeatureBackupsForAllVoters:          {level: 12},
	FeatureBackupRecords:                {level: 12},
	FeatureDormantUsers:                 {level: 12},
	FeatureFormerGroupNames:             {level: 12},
	FeatureContactAtRefresh:             {level: 12},
	FeatureRefreshTokenSuccessors:       {level: 12},
	FeatureSuspension:                   {level: 12},
	FeatureAccountGrace:                 {level: 12},
	FeatureLastingBlocks:                {level: 12},
	FeatureRetiredClients:               {level: 12},
	FeatureLastingCredentialRevocations: {level: 12},
	FeatureAdminTokenTracing:            {level: 12},
	FeatureRefreshTrial:                 {level: 12},
	FeatureUnconfirmedUsers:             {level: 12},
	FeatureAuditHeadsByCluster:          {level: 12},
	FeatureClosedPins:                   {level: 12},
	FeatureFormerSCIMNames:              {level: 12},
	FeatureAliasStanding:                {level: 12},
	FeatureLastingRevocationTimes:       {level: 12},
	FeatureGroupsOutlastRevocation:      {level: 12},
	FeatureProviderTokenIndexes:         {level: 12},
	FeatureRestoreIndex:                 {level: 12},
	FeatureFirstGeneration:              {level: 12},
	FeatureRenewalWindow:                {level: 12},
	FeatureUnreadableAttributes:         {level: 12},

	FeatureSignInRefusal:            {level: 13},
	FeatureWithdrawnClaims:          {level: 13},
	FeatureLoginHandover:            {level: 13},
	FeatureReturnUnderNewLogin:      {level: 13},
	FeatureSubjectChangeGrace:       {level: 13},
	FeatureFormerProvisioningTokens: {level: 13},
	FeatureRetiredNodes:             {level: 13},
	FeatureSharedAccounts:           {level: 13},
	FeatureDenyRules:                {level: 13},
	FeatureRulesForEveryone:         {level: 13},

	FeatureAllowedOrigins:        {level: 14},
	FeatureSignInDemands:         {level: 14},
	FeatureKeptOwnTokens:         {level: 14},
	FeatureEditsByHand:           {level: 14},
	FeatureDenyEveryone:          {level: 14},
	FeatureTokensWithoutAudience: {level: 14},
	FeatureProbeSetting:          {level: 14},
	FeatureEventWebhook:          {level: 14},
	FeatureSecretClass:           {level: 14},

	FeatureSessionsFollowKeys:   {level: 15},
	FeatureRemovedNodeAllowance: {level: 15},
	FeatureRestrictionsByHand:   {level: 15},
	FeaturePathKeys:             {level: 15},
	FeatureRestingAccounts:      {level: 15},
	FeatureSlimSignIns:          {level: 15},
	FeaturePublicClients:        {level: 15},
	FeatureEarlierCalls:         {level: 15},
	FeatureAccountExpiry:        {level: 15},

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
	FeatureAgentSuspension:       {16, "suspending agents"},
}

// Level returns the command level at which the feature begins.
func (f Feature) Level() uint16 { return features[f].level }

// Text names the feature for operators. It is empty if the feature is not listed.
func (f Feature) Text() string { return features[f].text }

// Has reports whether the cluster has reached the feature's level. The answer never changes back to false. It is false while a node has not
// loaded its state.
func (v View) Has(f Feature) bool { return v.UsesLevel(f.Level()) }

// OlderFeaturesText stands for the features up to ReleasedLevel, which are not listed singly.
const OlderFeaturesText = "many features and protections of earlier releases: finish the upgrade soon, and before any prune or restore"

// DescribeFeaturesAbove returns the texts of the features that a cluster lacks while it uses a level.
func DescribeFeaturesAbove(level uint16) []string {
	var texts []string
	if level < ReleasedLevel {
		texts = append(texts, OlderFeaturesText)
	}
	for _, f := range features {
		if f.level > level && f.text != "" {
			texts = append(texts, f.text)
		}
	}
	return texts
}
