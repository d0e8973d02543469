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

	featureCount
)

// features has a row for each feature. A released level must never change. The text names the feature for operators, and needs a row in
// docs/reference/upgrades.md. A feature without a text is not listed.
var features = [featureCount]struct {
	level uint16
	text  string
}{
	FeatureHistoryComparison:            {12, "the comparison of the nodes' histories"},
	FeatureBackupsForAllVoters:          {12, "backups that any voter's key opens"},
	FeatureBackupRecords:                {12, "the record of backups"},
	FeatureDormantUsers:                 {12, "dormant users"},
	FeatureReturnToApp:                  {12, "the return to an agent's app"},
	FeatureFormerGroupNames:             {12, "the former names of groups"},
	FeatureContactAtRefresh:             {12, "new addresses at a refresh"},
	FeatureShortAccessTokens:            {12, "shorter access tokens"},
	FeatureRefreshTokenSuccessors:       {12, "refresh tokens that outlast a stale worker"},
	FeatureSuspension:                   {12, "the suspension of users"},
	FeatureAccountGrace:                 {12, "accounts that outlast a password change or a deactivation"},
	FeatureLastingBlocks:                {12, "blocks that outlast a deletion or a new user claim"},
	FeatureRetiredClients:               {12, "revocations with a removed client's secret"},
	FeatureLastingCredentialRevocations: {12, "revoked credentials that outlast a prune"},
	FeatureAdminTokenTracing:            {12, "the tracing of admin tokens through expired ones"},
	FeatureRefreshTrial:                 {12, "the retry of single-use refresh tokens"},
	FeatureUnconfirmedUsers:             {12, "the pause for leavers from the time of a restore"},
	FeatureAuditHeadsByCluster:          {12, "separate audit heads for a rebuilt cluster"},
	FeatureClosedPins:                   {12, "pins that hold new tools"},
	FeatureRuleEndDates:                 {12, "the end dates of rules"},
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

	FeatureSignInRefusal:            {13, "the sign-out of people whom the provider refuses"},
	FeatureWithdrawnClaims:          {13, "the end of withdrawn claims"},
	FeatureLoginHandover:            {13, "reused logins without the leaver's groups"},
	FeatureReturnUnderNewLogin:      {13, "the return under a new login"},
	FeatureSubjectChangeGrace:       {13, "the grace after a change of subject"},
	FeatureFormerProvisioningTokens: {13, "the condition for a replaced provisioning token"},
	FeatureRetiredNodes:             {13, "sessions that outlast a retired node"},
	FeatureSharedAccounts:           {13, "shared accounts"},
	FeatureSelfServiceTokens:        {13, "self-service tokens"},
	FeatureDenyRules:                {13, "deny rules"},
	FeatureRulesForEveryone:         {13, "rules for everyone"},

	FeatureAllowedOrigins:        {14, "the origins of web apps"},
	FeatureSignInDemands:         {14, "own tokens that outlast a demand to sign in"},
	FeatureKeptOwnTokens:         {14, "own tokens that outlast an edit of their agent"},
	FeatureEditsByHand:           {14, "the protection of edits by hand"},
	FeatureDenyEveryone:          {14, "deny rules for everyone"},
	FeatureTokensWithoutAudience: {14, "machine tokens without an audience"},
	FeatureProbeSetting:          {14, "the setting for probes"},
	FeatureEventWebhook:          {14, "the webhook for events"},
	FeatureSecretClass:           {14, "the redaction of secrets"},
	FeatureRecordedCalls:         {14, "recorded calls"},
	FeatureRegionalRequests:      {14, "tests from a server's regions"},
}

// Level returns the command level at which the feature begins.
func (f Feature) Level() uint16 { return features[f].level }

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
