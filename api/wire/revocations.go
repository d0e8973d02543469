package wire

import (
	"strings"
	"time"
)

// Revocation is a committed revocation. It invalidates everything that its subject had at that point.
type Revocation struct {
	ID     string    `json:"id"`
	Kind   string    `json:"kind" enum:"token,agent,credential,user,session,upstream,everything"`
	Of     string    `json:"subject" doc:"The id of the revoked subject."`
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Index  uint64    `json:"index" doc:"The revocation's Raft index. Access granted before it is revoked."`
	Time   time.Time `json:"time"`
	// Superseded is true if the subject was granted access again before the commit, so that nothing was revoked.
	Superseded bool `json:"superseded,omitempty"`
	Suspend    bool `json:"suspend,omitempty" doc:"The subject was suspended. A suspended agent keeps its tokens."`
}

// RevocationRequest is the body of a request to revoke access.
type RevocationRequest struct {
	Kind   string `json:"kind" enum:"token,agent,credential,user,upstream,everything" doc:"The type of the subject to revoke."`
	ID     string `json:"id" minLength:"1" maxLength:"8192" doc:"The subject's name or id, the token itself, or everything."`
	Reason string `json:"reason,omitempty" maxLength:"256"`
	Wait   bool   `json:"wait,omitempty" doc:"Respond only when every node has confirmed, or must have stopped serving."`
	Now    bool   `json:"now,omitempty" doc:"Revoke a credential at its issuer now, even if that ends the user's other connections."`
	Exact  bool   `json:"exact,omitempty" doc:"Take id as a user's id, even if it is another user's email address or login."`

	Suspend bool `json:"suspend,omitempty" doc:"Block a user or an agent until it is admitted. See the description of the operation."`

	WithIssued bool `json:"withIssued,omitempty" doc:"Also revoke the admin tokens that derive from this admin token, except the caller's."`
}

// RevocationAnswer reports the progress and the subject of a revocation.
type RevocationAnswer struct {
	ID     string `json:"id"`
	State  string `json:"state" enum:"committed,pending,superseded" doc:"The description of the operation explains them."`
	Index  uint64 `json:"index,omitempty"`
	Origin string `json:"origin,omitempty" doc:"The voter that accepted the revocation and tracks its progress."`
	// Confirmed lists the nodes that enforce the revocation. Missing lists those that have not confirmed it yet.
	Confirmed []string `json:"confirmed" nullable:"false"`
	Missing   []string `json:"missing,omitempty" nullable:"false"`
	Removed   []string `json:"removed,omitempty" nullable:"false" doc:"The missing nodes that were removed, but may still serve calls."`
	// StopsServing is the time by which any node that has not confirmed will have stopped serving calls, because its state is too old.
	// It includes the longest onStale allowance that such a node may know.
	StopsServing time.Time `json:"stopsServing,omitzero"`
	Stopped      bool      `json:"stopped,omitempty" doc:"stopsServing has passed: missing nodes refuse all calls until they catch up."`
	OnStale      []string  `json:"onStale,omitempty" nullable:"false" doc:"Upstreams that missing nodes serve under an allowance."`
	// Ended is a readable description of the revoked subject.
	Ended string `json:"ended"`
	// Warning is set if the subject is probably not the one that was meant, or if access is left.
	Warning string `json:"warning,omitempty"`
	// Recorded is false if the audit log could not be written. The revocation takes effect anyway.
	Recorded bool `json:"recorded"`

	AdminToken    string   `json:"adminToken,omitempty" doc:"The id of the subject, if it is an admin token."`
	IssuedValid   []string `json:"issuedValid,omitempty" nullable:"false" doc:"The admin tokens that derive from the subject and stay valid."`
	IssuedRevoked []string `json:"issuedRevoked,omitempty" nullable:"false" doc:"The admin tokens that were revoked because of withIssued."`

	Leftovers []Leftover `json:"leftovers,omitempty" nullable:"false" doc:"What keeps working although the revoked user may know it."`
}

// The values of RevocationAnswer.State in which a revocation can be final.
const (
	RevocationCommitted  = "committed"
	RevocationSuperseded = "superseded"
)

// Leftover is a token or an account that outlives the access of a user who may know it.
type Leftover struct {
	Kind    string `json:"kind" enum:"token,account"`
	ID      string `json:"id" doc:"The id of the gateway token or of the credential."`
	Message string `json:"message"`
	Remedy  string `json:"remedy" doc:"How to replace it."`
}

// AdmissionRequest asks to lift a block that a revocation or an identity provider has placed.
type AdmissionRequest struct {
	Kind string `json:"kind" enum:"agent,user,upstream,everything,pod"`
	ID   string `json:"id" minLength:"1" maxLength:"320" doc:"The name of the agent, upstream or pod, the user as IDP#SUB, or everything."`
}

// Admission is the response to an AdmissionRequest.
type Admission struct {
	Admitted string `json:"admitted" doc:"A readable description of the subject that was admitted."`

	LiftedSuspension bool `json:"liftedSuspension,omitempty" doc:"The agent was suspended. Its calls resume with the same tokens."`
	LiftedRevocation bool `json:"liftedRevocation,omitempty" doc:"The agent was revoked. Its clients work again, but no revoked token."`
}

// PathRevocationProgress reports which nodes have confirmed a revocation. It is served by the node that accepted the revocation (the
// parameter "origin"), because only that node collects the confirmations.
const PathRevocationProgress = PathRevocations + "/{id}/progress"

// Settled reports whether the revocation is final: superseded, or committed with every node either confirmed or no longer serving.
func (r RevocationAnswer) Settled() bool {
	return r.State == RevocationSuperseded || (r.State == RevocationCommitted && (len(r.Missing) == 0 || r.Stopped))
}

// AdmittedEverything is Admission.Admitted after an emergency stop of all servers.
const AdmittedEverything = "all upstreams"

// Describe returns Admitted in the words of messages. The field keeps the API's word, because programs may compare it.
func (a Admission) Describe() string {
	if name, ok := strings.CutPrefix(a.Admitted, "upstream "); ok {
		return "server " + name
	}
	if a.Admitted == AdmittedEverything {
		return "all servers"
	}
	return a.Admitted
}

// Effect says in whole sentences what the admission of an agent has lifted. It is empty for other subjects, and if nothing was lifted.
func (a Admission) Effect() string {
	const unblocked = "its OAuth clients and self-service work again. The tokens that were revoked stay revoked."
	switch {
	case a.LiftedSuspension && a.LiftedRevocation:
		return "Its suspension has ended. This also lifts the block from its revocation: " + unblocked
	case a.LiftedSuspension:
		return "Its suspension has ended, and its calls resume with the same tokens."
	case a.LiftedRevocation:
		return "This lifts the block from its revocation: " + unblocked
	}
	return ""
}
