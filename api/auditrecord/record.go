// Package auditrecord defines the record of the audit log, which nodes write and clients read, and says what a record means.
//
// The log's hash chain covers the bytes that Record.AppendJSON writes. The reference of the audit log is generated from the comments of
// Record's fields.
package auditrecord

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Kind is the type of event that a record describes.
type Kind string

// The kinds of records.
const (
	// KindUse records the decision about a call. It is written before a credential leaves the node.
	KindUse Kind = "use"
	// KindOutcome records how a call ended.
	KindOutcome Kind = "outcome"
	// KindAdmin records a change made through the admin API.
	KindAdmin Kind = "admin"
	// KindLogin records a sign-in, a sign-out, a user's consent to a client, or an access token that a cut-off node has issued.
	KindLogin Kind = "login"
	// KindNode records that a node joined, stopped, was removed, or had stopped uncleanly.
	KindNode Kind = "node"
	// KindKey records a change to a keyring, a signing key or the cluster CA.
	KindKey Kind = "key"
	// KindRevocation records a revocation from any source.
	KindRevocation Kind = "revocation"
	// KindApproval records that a user approved or denied a call.
	KindApproval Kind = "approval"
	// KindUser records that a user's groups have changed, or that the user was deactivated, reactivated or removed.
	KindUser Kind = "user"
)

// The values of Record.Change with which a user joins or leaves Record.Groups.
const (
	ChangeJoin  = "join"
	ChangeLeave = "leave"
)

// ChangeConnect is Record.Change if a user has connected an account or, with the decision Denied, has failed to.
const ChangeConnect = "connect"

// The values of Record.Decision: whether a call was allowed. Asked means that it waits for approval. If it then gets one, a second record
// allows it.
const (
	Allowed = "allowed"
	Denied  = "denied"
	Asked   = "asked"
)

// Record is one line of the audit log. It holds no secret, and parts of messages only in Refusal, Arguments and Result.
type Record struct {
	// Time is when the record was made, by the node's clock.
	Time time.Time `json:"time"`
	// ID is the record's id, shared by a call's `use` and `outcome` records.
	ID string `json:"id"`
	// Kind is the kind of record.
	Kind Kind `json:"kind"`
	// Node is the node that wrote the record.
	Node string `json:"node"`

	// Agent is the calling agent.
	Agent string `json:"agent,omitempty"`
	// User is the user for whom a call was made. For a change, this is the affected user if any, and otherwise the change's author.
	User string `json:"user,omitempty"`
	// Workload is the CI job, pod or other machine that made the call or change, as PROVIDER#SUBJECT.
	Workload string `json:"workload,omitempty"`
	// Claims are the claims of the workload's token that rules can read. `outcome` records leave them out.
	Claims map[string]string `json:"claims,omitempty"`
	// claimsJSON is written in place of Claims. See SetWorkload.
	claimsJSON []byte
	// Act are the agents in a chain of delegation, starting with the caller (RFC 8693 section 4.1).
	Act []string `json:"act,omitempty"`
	// Token is the id of the gateway or admin token.
	Token string `json:"token,omitempty"`
	// Address is the client's network address, as reported by the node that first received the request.
	Address string `json:"address,omitempty"`
	// ClientName is what the MCP client that runs `sallyport connect` calls itself. It is not verified.
	ClientName string `json:"clientName,omitempty"`
	// Upstream is the MCP server's name.
	Upstream string `json:"upstream,omitempty"`
	// Method is the MCP method.
	Method string `json:"method,omitempty"`
	// Item is the tool, prompt or URI.
	Item string `json:"item,omitempty"`
	// Era is `modern` if the client speaks MCP 2026-07-28, or `legacy` for earlier revisions.
	Era string `json:"era,omitempty"`

	// Decision is `allowed`, `denied` or `asked` (the call needs approval).
	Decision string `json:"decision,omitempty"`
	// Reason is the reason for a denial or a change.
	Reason string `json:"reason,omitempty"`
	// Policies are the policies that decided.
	Policies []string `json:"policies,omitempty"`
	// Shadow is how policies on trial (`shadow: true`) would change the decision if enforced, such as "would be allowed by finance".
	Shadow string `json:"shadow,omitempty"`
	// After is the earlier call, as SERVER/NAME, that has set off a rule with `after`. Team administrators cannot see it.
	After string `json:"after,omitempty"`
	// Approval is the id that links a request for approval, the decisions on it, and the call that used it.
	Approval string `json:"approval,omitempty"`

	// Credential is the id of the credential used.
	Credential string `json:"credential,omitempty"`
	// Generation is a counter that increases whenever the credential gets a new token.
	Generation uint64 `json:"generation,omitempty"`
	// ArgumentsSHA256 is the hash of the arguments as sent, or as masked if a secret in them is masked.
	ArgumentsSHA256 Digest `json:"argumentsSHA256,omitzero"`
	// StalenessMillis is an upper bound, in milliseconds, on how outdated the node's configuration was when the call was forwarded.
	StalenessMillis int64 `json:"stalenessMillis,omitempty"`
	// Stale is true if the setting `onStale` let the node serve the call while cut off from the cluster's leader.
	Stale bool `json:"stale,omitempty"`

	// Checks are the decisions of external checks on the arguments (in `use` records) or the result (in `outcome` records).
	Checks []string `json:"checks,omitempty"`
	// Redactions are the redaction rules that hid data, listed in the call's `outcome` record. An external check that hid data appears as
	// `check/NAME`.
	Redactions []string `json:"redactions,omitempty"`

	// Status is how the call ended. Examples are `ok`, `cancelled`, `tool_error` (the tool reported a failure), `error` (the server
	// returned a JSON-RPC error) and `redacted` (a redaction rule blocked the arguments or result).
	Status string `json:"status,omitempty"`
	// Code is the call's JSON-RPC error code. Some denials have none.
	Code string `json:"code,omitempty"`
	// Cause is the kind of an `upstream_error`, if known: `unreachable`, `timeout`, `connection_lost`, `server_error`, `throttled`,
	// `rejected`, `too_large`, `configuration` or `gateway`. With the status `ok`, `connection_lost` means that a stream which the client
	// can resume has ended before the result.
	Cause Cause `json:"cause,omitempty"`
	// Unsent is true if an allowed tool call ended before the server could run it. Any other allowed call may have run.
	Unsent bool `json:"unsent,omitempty"`
	// Error is the error message.
	Error string `json:"error,omitempty"`
	// Refusal is a masked and redacted excerpt of why a server or token endpoint refused. Team administrators cannot see it.
	Refusal string `json:"refusal,omitempty"`
	// Micros is the call's duration in microseconds.
	Micros int64 `json:"micros,omitempty"`
	// Bytes is the number of bytes sent to the caller.
	Bytes int64 `json:"bytes,omitempty"`
	// Trace is the W3C trace id.
	Trace string `json:"trace,omitempty"`

	// Subject is what was changed.
	Subject string `json:"subject,omitempty"`
	// Change is the kind of change, such as `put`, `delete` or `revoke`.
	Change string `json:"change,omitempty"`
	// Groups are the groups that the user has joined or left.
	Groups []string `json:"groups,omitempty"`
	// By is who made a change: the admin token's holder, or the operating system user at a node's local socket. In records of approvals
	// and approved calls, the field names the approvers.
	By string `json:"by,omitempty"`
	// Revision is the id of the configuration change, as listed by `sallyport history`.
	Revision string `json:"revision,omitempty"`
	// MissingSince is the time from which a crash may have lost records. Only `unclean stop` records have this field.
	MissingSince time.Time `json:"missingSince,omitzero"`

	// Masked is true if a secret was masked in the recorded arguments or result. The server and the caller got the original.
	Masked bool `json:"masked,omitempty"`
	// ContentOmitted is true if arguments or a result were left out to save disk space, or from a copy outside the server's regions.
	ContentOmitted bool `json:"contentOmitted,omitempty"`
	// Arguments are the arguments sent to the server. To log them, set `record` on the server or `--audit-arguments` on the node.
	Arguments json.RawMessage `json:"arguments,omitempty"`
	// Result is the result or JSON-RPC error sent to the caller. To log it, set `record` on the server.
	Result json.RawMessage `json:"result,omitempty"`

	// UserName is the user's current name. Only search results have this field.
	UserName string `json:"userName,omitempty"`
	// Caller is a readable name for the caller. Only search results have this field.
	Caller string `json:"caller,omitempty"`
	// GatewayMicros is the microseconds from receiving the call to forwarding it. To get this field and `serverMicros`, search by id or
	// duration, or request `GET /v1/audit?merge=true`.
	GatewayMicros int64 `json:"gatewayMicros,omitempty"`
	// ServerMicros is `micros` minus `gatewayMicros`. It covers waiting for the server, writing the audit record, and checking and
	// delivering the result.
	ServerMicros int64 `json:"serverMicros,omitempty"`

	// Chain is a hash that covers this record and the previous one. It is always the last field.
	Chain string `json:"chain,omitempty"`
}

// SetWorkload gives a record that is about to be written a workload's id and its claims, which need not be encoded anew for each call.
func (r *Record) SetWorkload(id string, claimsJSON []byte) {
	r.Workload = id
	r.claimsJSON = claimsJSON
}

// Digest is a SHA-256 hash, written in hex in records.
type Digest [sha256.Size]byte

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(d)) {
		return errors.New("parse a SHA-256 digest: want 64 hex digits")
	}
	if _, err := hex.Decode(d[:], text); err != nil {
		return fmt.Errorf("parse a SHA-256 digest: %w", err)
	}
	return nil
}

// Deletion says that at Time, by the leader's clock, a node had deleted its records older than Before.
type Deletion struct {
	Time   time.Time `json:"time"`
	Before time.Time `json:"before"`
}
