package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// User describes a user of an identity provider. Until their first sign-in, their name, email address and login come from SCIM.
type User struct {
	ID      string    `json:"id" doc:"IDP#SUB."`
	IdP     string    `json:"identityProvider"`
	Subject string    `json:"subject"`
	Name    string    `json:"name,omitempty"`
	Email   string    `json:"email,omitempty"`
	Login   string    `json:"login,omitempty" doc:"The login name at the identity provider."`
	Created time.Time `json:"created"`
	// EmailVerified is false if the identity provider has not said whether it verified the address.
	EmailVerified bool `json:"emailVerified,omitempty"`
	// LastLogin is omitted if the user has never signed in.
	LastLogin time.Time `json:"lastLogin,omitzero"`
	PausesAt  time.Time `json:"pausesAt,omitzero" doc:"When the user's agents pause, unless the identity provider confirms the user first."`
	RefusedAt time.Time `json:"refusedAt,omitzero" doc:"When the identity provider refused the user's sign-in. A new sign-in clears it."`
	// Disabled is true if the identity provider has deactivated the user.
	Disabled bool       `json:"disabled,omitempty"`
	Status   UserStatus `json:"status,omitempty" enum:"active,paused,revoked,suspended,disabled" doc:"A sign-in ends paused and revoked."`
	// Suspended is true until an administrator admits the user, also while Status is disabled.
	Suspended bool `json:"suspended,omitempty"`
	// Groups are set only for a single user, and for roles that may read the audit log.
	Groups *UserGroups `json:"groups,omitempty"`
	// Account is set only if the identity provider provisions accounts by SCIM.
	Account AccountState `json:"account,omitempty" enum:"provisioned,alike,none" doc:"SCIM account match: by subject, only by name, or none."`
	// BarredBy is the inactive SCIM account that disables the user, if it was matched only by email or user name.
	BarredBy string            `json:"barredBy,omitempty"`
	Today    manifest.DailyUse `json:"today,omitzero" doc:"The use of the identity provider's userLimits.perDay."`
	// Clients are the OAuth clients that the user has authorized.
	Clients []*Authorization `json:"clients,omitempty" nullable:"false"`
	// Leftovers are set only for a single user who has lost their access.
	Leftovers []Leftover `json:"leftovers,omitempty" nullable:"false" doc:"What keeps working although the user may know it."`
}

// UserStatus says whether a user's calls can succeed.
type UserStatus string

// A paused or revoked user becomes active by signing in. A suspended or disabled user cannot sign in.
const (
	UserActive    UserStatus = "active"
	UserPaused    UserStatus = "paused"
	UserRevoked   UserStatus = "revoked"
	UserSuspended UserStatus = "suspended"
	UserDisabled  UserStatus = "disabled"
)

// UserGroups are a user's groups as policies see them.
type UserGroups struct {
	Names    []string  `json:"names" nullable:"false" doc:"As IDP#NAME."`
	Doubtful []string  `json:"doubtful,omitempty" nullable:"false" doc:"Parents, former names, and claims beyond SCIM. They only restrict."`
	Unknown  string    `json:"unknown,omitempty" doc:"Why the groups are not known, which differs from having none."`
	Source   string    `json:"source,omitempty" enum:"scim,claim,request" doc:"claim is that of the last sign-in or its refresh."`
	Time     time.Time `json:"time,omitzero" doc:"When the claim was last read."`
}

// Describe names the source of the groups in words.
func (g *UserGroups) Describe() string {
	return map[string]string{"scim": "SCIM", "claim": "the sign-in's groups claim", "request": "the request"}[g.Source]
}

// AccountState is how a user matches the identity provider's SCIM accounts.
type AccountState string

// A user matches an account by subject (provisioned), only by email or user name (alike), or not at all (none).
const (
	AccountProvisioned AccountState = "provisioned"
	AccountAlike       AccountState = "alike"
	AccountNone        AccountState = "none"
)

// Authorization is a user's grant of access to an OAuth client.
type Authorization struct {
	ID       string    `json:"id" doc:"Revoke the authorization as a token with this id."`
	Client   string    `json:"client"`
	Name     string    `json:"name,omitempty" doc:"The name that the client has given itself."`
	App      string    `json:"app,omitempty" doc:"That name with the verified host of the client's metadata document, or with unverified."`
	Agent    string    `json:"agent"`
	Resource string    `json:"resource"`
	Created  time.Time `json:"created"`
	Expires  time.Time `json:"expires" doc:"Each use extends this time."`
}

// UserProblems says why a user's tools may not work.
type UserProblems struct {
	Findings []UserFinding `json:"findings" nullable:"false" doc:"What stands in the user's way now."`
	// The following fields are set only for roles that may read the audit log.
	Calls        []ProblemCall `json:"calls,omitempty" nullable:"false" doc:"The last week's latest denials and failures, newest first."`
	NotConnected []string      `json:"notConnected,omitempty" nullable:"false" doc:"Usable upstreams that lack the user's account."`
	Notes        []string      `json:"notes,omitempty" nullable:"false" doc:"What was not examined."`
}

// UserFinding is one obstacle, with what removes it.
type UserFinding struct {
	Kind     string `json:"kind" enum:"access,groups,account,cap,approval,upstream"`
	Upstream string `json:"upstream,omitempty"`
	Message  string `json:"message"`
	Remedy   string `json:"remedy"`
}

// ProblemCall stands for calls that were denied or failed in the same way.
type ProblemCall struct {
	Latest AuditRecord `json:"latest"`
	Count  uint64      `json:"count"`
	// MissingGroups are for a denial, and follow from the current policies.
	MissingGroups []string `json:"missingGroups,omitempty" nullable:"false" doc:"Groups of which each would permit the call."`
}
