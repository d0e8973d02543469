package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Credential describes a stored credential. It never contains the secret values.
type Credential struct {
	ID         string                  `json:"id"`
	Upstream   string                  `json:"upstream"`
	Subject    string                  `json:"subject" doc:"gateway, account (shared), url (its query), headers, tls or user/IDP#SUB."`
	UserName   string                  `json:"userName,omitempty" doc:"The name of the subject's user; only in lists."`
	Grant      raftfsm.Grant           `json:"grant"`
	State      raftfsm.CredentialState `json:"state" enum:"active,uncertain,ended,revoked,empty,aside"`
	Generation uint64                  `json:"generation" doc:"Increases with every new token."`
	Header     string                  `json:"header,omitempty"`
	Scope      string                  `json:"scope,omitempty"`
	Issuer     string                  `json:"issuer,omitempty" doc:"The authorization server that issued it."`
	Obtained   time.Time               `json:"obtained"`
	Expires    time.Time               `json:"expires,omitzero"`
	// Resting is true for an idle account that works, but has no current access token, and so no expiry. Its next call refreshes it.
	Resting bool `json:"resting,omitempty"`
	// RefreshAt is the time of the next scheduled refresh. It is omitted while a refresh is in flight.
	RefreshAt time.Time `json:"refreshAt,omitzero"`
	// AsideUntil is when an account in the state aside is destroyed, unless the change that set it aside is undone.
	AsideUntil time.Time `json:"asideUntil,omitzero"`
	// Refreshable is true if there is a refresh token.
	Refreshable bool      `json:"refreshable,omitempty"`
	Attempt     *Attempt  `json:"attempt,omitempty" doc:"The refresh that is in flight, or whose outcome is unknown."`
	Failures    uint32    `json:"failures,omitempty" doc:"Consecutive failures to obtain a token, or to have it accepted."`
	Problem     string    `json:"problem,omitempty" doc:"The reason for the last failure."`
	Rejected    time.Time `json:"rejected,omitzero" doc:"When the upstream rejected a user's credential that it has not accepted since."`
	// FailureReason is set only on credentials that all callers share. For an upstream with per-user credentials, it is set on the record with
	// subject "gateway", which exists only while there is a failure to report.
	FailureReason raftfsm.FailureReason `json:"failureReason,omitempty" enum:",rejected,client,scope,refused,answer,unreachable,configuration"`
	// Unrevoked is set while a revocation at the authorization server is waiting or failing, even if the credential has been deleted.
	Unrevoked int    `json:"unrevoked,omitempty" doc:"The number of its tokens that the authorization server has yet to revoke."`
	WaitsFor  string `json:"waitsFor,omitempty" doc:"Another credential of the user. Revoking these tokens could end it, so they wait."`
	Needs     string `json:"needs,omitempty" enum:"user,operator" doc:"Who must act to repair the credential; only in lists."`
}

// Attempt is a token refresh that the leader has begun.
type Attempt struct {
	ID    string    `json:"id"`
	Node  string    `json:"node" doc:"The node that sends the request to the authorization server."`
	Began time.Time `json:"began"`
	// Deadline is when the leader stops waiting for the refresh and treats its outcome as unknown. It is omitted once that has happened.
	Deadline time.Time `json:"deadline,omitzero"`
}

// PersonalKeys are the values that a user would enter on the connect page.
type PersonalKeys struct {
	Headers map[string]string `json:"headers" doc:"The value for each header that the upstream's users enter, by name." writeOnly:"true"`
}

// RefreshOutcome is the result of a manually requested credential refresh.
type RefreshOutcome string

// The outcomes of a refresh.
const (
	// RefreshRenewed means that a new token was obtained.
	RefreshRenewed RefreshOutcome = "renewed"
	// RefreshFailed means that the credential is unchanged, and the gateway will retry.
	RefreshFailed RefreshOutcome = "failed"
	// RefreshLost means that the credential can no longer be refreshed. Its state gives the reason.
	RefreshLost RefreshOutcome = "lost"
	// RefreshPending means that the refresh is still in flight.
	RefreshPending RefreshOutcome = "pending"
)

// RefreshAnswer is the response to a refresh request.
type RefreshAnswer struct {
	Outcome    RefreshOutcome `json:"outcome" enum:"renewed,failed,lost,pending" doc:"The gateway retries after failed, but not after lost."`
	Credential *Credential    `json:"credential"`
	// Advice is the next step, for any outcome except renewed.
	Advice string `json:"advice,omitempty"`
}
