package wire

import "time"

// The paths of the operations that say who may use what.
const (
	PathAccess     = "/v1/access"
	PathMatrix     = PathAccess + "/matrix"
	PathGrant      = PathAccess + "/grant"
	PathWithdrawal = PathAccess + "/withdrawal"
	PathSwitch     = PathAccess + "/switch"
)

// GrantRequest asks to give access.
type GrantRequest struct {
	Grant
	AccessTerms
}

// WithdrawalRequest asks to remove access.
type WithdrawalRequest struct {
	Withdrawal
	AccessTerms
}

// SwitchRequest asks to switch a tool off or on.
type SwitchRequest struct {
	ToolSwitch
	AccessTerms
}

// AccessTerms holds the options that giving and removing access share.
type AccessTerms struct {
	Digest  string `json:"digest,omitempty" maxLength:"64" doc:"From a dry run. Nothing is changed if the edits would now be others."`
	Message string `json:"message,omitempty" maxLength:"1024" doc:"The reason, for the history and the audit log."`
}

// AccessAnswer is the change that gives or removes access.
type AccessAnswer struct {
	ChangeAnswer
	Digest  string         `json:"digest"`
	Preview *AccessPreview `json:"preview,omitempty" doc:"Withdrawals have it only with the method only."`
}

// WithdrawalAnswer is the AccessAnswer of a withdrawal. A dry run of the methods edit and forbid has Losses, with Notes about them.
type WithdrawalAnswer struct {
	AccessAnswer
	Method string       `json:"method" enum:"edit,forbid,only"`
	Losses []AccessLoss `json:"losses,omitempty" nullable:"false"`
	Notes  []string     `json:"notes,omitempty" nullable:"false" doc:"Who may lose access without being in losses."`
}

// PathReach is the path of the list for access reviews.
const PathReach = "/v1/reach"

// Reach lists the upstreams that policies let one agent or user use.
type Reach struct {
	ID            string    `json:"id"`
	Detail        string    `json:"detail,omitempty" doc:"An agent's owner, or a user's email address."`
	Upstreams     []string  `json:"upstreams" nullable:"false" doc:"The upstreams on which policies may permit something."`
	GroupsUnknown string    `json:"groupsUnknown,omitempty" doc:"Why the user's groups are unknown. They could grant more access."`
	LastSeen      time.Time `json:"lastSeen,omitzero" doc:"The last sign-in, allowed call within 90 days, or use of a stored gateway token."`

	LastSeenUncertain string `json:"lastSeenUncertain,omitempty" doc:"Why there may have been a later call."`

	// Only users have the following.
	Name       string     `json:"name,omitempty"`
	Addresses  []string   `json:"addresses,omitempty" nullable:"false" doc:"The email address of the last sign-in, and SCIM's if it differs."`
	Status     UserStatus `json:"status,omitempty" enum:"active,paused,revoked,suspended,disabled"`
	Groups     []string   `json:"groups,omitempty" nullable:"false" doc:"As IDP#NAME."`
	AdminRoles []string   `json:"adminRoles,omitempty" nullable:"false" doc:"The roles with which the user can sign in; a team as team NAME."`
}

// The paths of the operations that help to read and write the rules of an upstream.
const (
	PathAccessRules = PathAccess + "/rules"
	PathAccessUser  = PathAccess + "/user"
	PathOverrides   = PathAccess + "/overrides"
)

// Overrides lists the limits and end dates of allow rules that wider permits defeat.
type Overrides struct {
	Items []Override `json:"items" nullable:"false"`
}

// RuleUser is a user as a rule must name them.
type RuleUser struct {
	ID   string `json:"id" doc:"IDP#SUB."`
	Name string `json:"name,omitempty" doc:"Omitted for teams, and if the user is not known yet."`
}

// PathEntitlements is the path of the list of who may use which tools until when.
const PathEntitlements = PathAccess + "/entitlements"

// EntitlementList is one page of the agents and users who may use something.
type EntitlementList struct {
	Items []EntitledCaller `json:"items" nullable:"false"`
	Next  string           `json:"next,omitempty" doc:"The value of after for the next page. An empty page can have one too."`
	Notes []string         `json:"notes,omitempty" nullable:"false" doc:"What the answer does not cover."`
}

// EntitledCaller adds what a reviewer needs to recognize an agent or user.
type EntitledCaller struct {
	Entitled
	Name   string     `json:"name,omitempty"`
	Email  string     `json:"email,omitempty"`
	Status UserStatus `json:"status,omitempty" enum:"active,paused,revoked,suspended,disabled"`
	Owner  string     `json:"owner,omitempty" doc:"The user who is responsible for an agent."`
}
