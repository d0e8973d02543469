package adminconsole

import (
	"cmp"
	"html/template"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// withCode escapes a remedy, and formats its commands, which are in backquotes.
func withCode(text string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(text), "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = `<code class="name">` + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}

// took returns the duration of a call, or "" if the record has none.
func took(r api.AuditRecord) string {
	if r.Micros == 0 {
		return ""
	}
	return latency(manifest.Duration(time.Duration(r.Micros) * time.Microsecond))
}

// explanation says why a request was denied or failed, or why a change was made.
func explanation(r api.AuditRecord) string {
	switch {
	case r.Error != "":
		return r.Error
	case r.Status == "tool_error":
		return "the tool ran and reported an error"
	case r.Status == "error":
		name := map[string]string{
			"-32600": " (invalid request)", "-32601": " (method not found)", "-32602": " (unknown tool or invalid arguments)",
			"-32603": " (internal error)", "-32002": " (resource not found)",
		}[r.Code]
		return "the upstream returned the JSON-RPC error " + r.Code + name
	case r.Failed():
		return "the call ended with the status " + r.Status
	case r.Decision == "asked":
		return cmp.Or(r.Reason, "the call needs approval")
	}
	return r.Reason
}

// nextStep returns what an operator can do about a failed call, or "".
func nextStep(r api.AuditRecord) string {
	switch r.Status {
	case "tool_error", "error":
		return "The caller received the upstream's message. The audit log never holds responses: to read it, repeat the call under Try a call."
	case "upstream_error":
		return "Check the upstream's health below, and test it on its page."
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
