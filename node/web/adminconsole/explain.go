package adminconsole

import (
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// took returns the duration of a call, or "" if the record has none.
func took(r wire.AuditRecord) string {
	if r.Micros == 0 {
		return ""
	}
	return latency(manifest.Duration(time.Duration(r.Micros) * time.Microsecond))
}

// nextStep returns what an operator can do about a failed call, or "".
func nextStep(r wire.AuditRecord) string {
	switch r.Status {
	case "tool_error", "error":
		if r.Result != nil {
			return "Compare the server's message with the arguments below."
		}
		return "The caller received the server's message. To read it, repeat the call under Try a call."
	case "upstream_error":
		return "Check the server's health below, and test it on its page."
	case "revoked":
		return "Access ended during the call. Search the audit log for the kind revocation at this time."
	case "stale":
		return "The node was cut off from the leader. Check the nodes on the overview."
	case "redacted":
		return "A redaction could not be applied, so the response was withheld. Try the redaction on a sample."
	case "connect":
		return "The user must connect an account. The Credentials page has the link."
	}
	return ""
}

// changeWords returns the console's words for the change in an audit record.
func changeWords(change string) string {
	if change == "admit" {
		return "lift the block on"
	}
	return change
}

// subjectWords returns the console's words for the subject of an audit record.
func subjectWords(subject string) string {
	if name, ok := strings.CutPrefix(subject, "upstream/"); ok {
		return "server/" + name
	}
	return subject
}
