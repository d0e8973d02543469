package auditrecord

import (
	"cmp"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// MethodToken is the method in the record of the gateway's own request to a token endpoint. Such a request has no outcome record.
const MethodToken = "oauth/token"

// IsCall reports whether an MCP method uses a tool, a prompt or a resource.
func IsCall(method string) bool {
	return method == "tools/call" || method == "prompts/get" || method == "resources/read"
}

// IsHandshake reports whether an MCP method is the one with which a client connects to a server.
func IsHandshake(method string) bool { return method == "initialize" || method == "server/discover" }

// IsStreamOrList reports whether a method opens a stream or fetches a list. Its denial does not count as a call, because nobody need have
// asked for it: an idle editor reopens its stream with a token that has just expired, and the gateway compares that editor's lists.
func IsStreamOrList(method string) bool {
	_, isList := mcp.IsList(method)
	return isList || method == "GET" || method == "subscriptions/listen"
}

// IsFailure reports whether the status of an outcome is a failure. An unknown status is one.
func IsFailure(status string) bool {
	return status != "" && status != "ok" && status != "input_required" && status != "cancelled"
}

// Failed reports whether the record has an outcome that is a failure.
func (r Record) Failed() bool { return IsFailure(r.Status) }

// EndedInLink reports whether the caller got a link at which its user must connect an account, grant more scopes or sign in.
func (r Record) EndedInLink() bool {
	isGatewaysError := r.Decision == Denied || r.Status == "connect" // a server can send any code
	return isGatewaysError && r.Code == strconv.Itoa(mcp.CodeConnectNeeded)
}

// IsRefusedOutsidePolicies reports whether the record is of a denial that must not be put to the policies again: the call named no server,
// or ended in a link, perhaps from the gateway's own tool for connecting an account.
func (r Record) IsRefusedOutsidePolicies() bool {
	return r.Decision == Denied && (r.Upstream == "" || r.EndedInLink())
}

// IsProtocolTraffic reports whether the record is about an allowed request that uses no tool, prompt or resource, such as a list.
func (r Record) IsProtocolTraffic() bool {
	return (r.Kind == KindOutcome || (r.Kind == KindUse && r.Decision == Allowed)) && !IsCall(r.Method)
}

// Explanation says why a request was denied or failed, or why a change was made.
func (r Record) Explanation() string {
	own := r.ownExplanation()
	switch {
	case r.Refusal == "", RepeatsStatus(r.Refusal, own):
		return own
	case own == "": // background work, such as the end of a session, records a refusal without an error
		return "the server said: " + r.Refusal
	}
	return WithRefusal(own, r.Refusal)
}

func (r Record) ownExplanation() string {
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
		return cmp.Or(r.Upstream, "the server") + " returned the JSON-RPC error " + r.Code + name
	case r.Failed():
		return "the call ended with the status " + r.Status
	case r.Kind == KindLogin && r.Agent != "" && r.Reason != "": // the approval of a client, with the name that it chose
		return "the app calls itself " + strconv.Quote(r.Reason)
	case r.Decision == Asked:
		return cmp.Or(r.Reason, "the call needs approval")
	}
	return r.Reason
}

// followUpTime is how long protocol traffic counts as part of the call before it. A call makes the gateway open streams and fetch lists,
// whose records would otherwise always hide the call.
const followUpTime = time.Minute

// Supersedes reports whether r replaces another use record as a caller's latest activity.
func (r Record) Supersedes(other Record) bool { return !r.latestUntil().Before(other.latestUntil()) }

func (r Record) latestUntil() time.Time {
	if r.IsProtocolTraffic() {
		return r.Time
	}
	return r.Time.Add(followUpTime)
}
