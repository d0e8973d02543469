package auditrecord

import (
	"strconv"
	"strings"
)

// TextOmittedByDefault is the usual reason why Record.Refusal lacks the text of a response.
const TextOmittedByDefault = "is recorded only with spec.record or --audit-arguments"

const (
	statusPrefix   = "status "
	omissionPrefix = ", whose text "
)

// RefusalSummary returns the beginning of Record.Refusal for an HTTP response. omission says why its text is left out, and may be empty.
func RefusalSummary(status int, omission string) string {
	summary := statusPrefix + strconv.Itoa(status)
	if omission != "" {
		summary += omissionPrefix + omission
	}
	return summary
}

// RepeatsStatus reports whether a refusal holds only a status that message already gives, so that people need not read both. It compares
// texts, because stored records have no field for the HTTP status.
func RepeatsStatus(refusal, message string) bool {
	status := strings.TrimSuffix(refusal, omissionPrefix+TextOmittedByDefault)
	return strings.HasPrefix(status, statusPrefix) && strings.Contains(message, status)
}

// WithRefusal appends a refusal to the message of the same failure, without a status that the message already gives.
func WithRefusal(message, refusal string) string {
	if status, text, ok := strings.Cut(refusal, ": "); ok && RepeatsStatus(status, message) {
		refusal = text
	}
	return message + "; the server said: " + refusal
}
