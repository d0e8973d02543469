// Package health is a node's one registry of health conditions. Every background job and outside dependency reports to it. The status, the
// console, `sallyport doctor`, the metric sallyport_health_condition and the alerts all read from it.
//
// There are three ways to report:
//   - Code that sees the outcome of its own work holds a [Check].
//   - Code whose state can be inspected at any time registers a function with [Registry.Watch].
//   - A background job runs under [Registry.RunJob], and reports each round with [ReportJob].
//
// Every administrator can read a condition, and it is copied into bug reports, so it must contain no secret and no user's name.
package health

import (
	"cmp"
	"strings"
	"time"
	"unicode"
)

// State says how well a job or dependency works.
type State string

// The states, from best to worst.
const (
	OK      State = "ok"
	Unknown State = "unknown" // the node has no evidence either way
	Warning State = "warning" // the work is done for now, but needs attention
	Failing State = "failing" // the work is not being done
)

// Severity orders states, from 0 for OK to 3 for Failing. A state that only a newer version knows counts as Unknown.
func (s State) Severity() int {
	switch s {
	case OK:
		return 0
	case Warning:
		return 2
	case Failing:
		return 3
	}
	return 1
}

// Kind names a class of jobs or dependencies. It is a metric label, so a name never changes.
type Kind string

// The kinds. docs/reference/monitoring.md describes each with its subjects.
const (
	ACME             Kind = "acme"
	ApprovalWebhook  Kind = "approval_webhook"
	AuditCopies      Kind = "audit_copies"
	AuditExport      Kind = "audit_export"
	AuditLog         Kind = "audit_log"
	AuditRetention   Kind = "audit_retention"
	Capacity         Kind = "capacity"
	Certificate      Kind = "certificate"
	ClientMetadata   Kind = "client_metadata"
	Credential       Kind = "credential"
	DailyCap         Kind = "daily_cap"
	Disk             Kind = "disk"
	Edge             Kind = "edge"
	EventWebhook     Kind = "event_webhook"
	ExternalCheck    Kind = "check"
	Freshness        Kind = "freshness"
	IdentityProvider Kind = "identity_provider"
	Job              Kind = "job"
	KMS              Kind = "kms"
	List             Kind = "list"
	Network          Kind = "network"
	Node             Kind = "node"
	Panic            Kind = "panic"
	Telemetry        Kind = "telemetry"
	TokenEndpoint    Kind = "token_endpoint"
	Upstream         Kind = "upstream"
	UserCredentials  Kind = "user_credentials"
	Vault            Kind = "vault"
)

// Condition is the state of one job or dependency.
type Condition struct {
	Kind    Kind      `json:"kind" doc:"The class of job or dependency, such as upstream or audit_export."`
	Subject string    `json:"subject,omitempty" doc:"Which one of its kind, such as the name of an upstream."`
	State   State     `json:"state" enum:"ok,unknown,warning,failing"`
	Message string    `json:"message,omitempty" doc:"What is wrong or unknown."`
	Remedy  string    `json:"remedy,omitempty" doc:"What an operator can do about it."`
	Since   time.Time `json:"since,omitzero" doc:"When the condition entered this state."`
}

// Name returns the kind and the subject, as in "upstream/crm".
func (c Condition) Name() string {
	if c.Subject == "" {
		return string(c.Kind)
	}
	return string(c.Kind) + "/" + c.Subject
}

// NeedsAttention reports whether the condition is a warning or a failure.
func (c Condition) NeedsAttention() bool { return c.State == Warning || c.State == Failing }

// Compare orders conditions with the worst first, and then by name.
func Compare(a, b Condition) int {
	return cmp.Or(cmp.Compare(b.State.Severity(), a.State.Severity()), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subject, b.Subject))
}

const maxMessage = 1000 // bytes

// Printable limits a message to one line of bounded length, because messages quote outside services.
func Printable(message string) string {
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "..."
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, message)
}
