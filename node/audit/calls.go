package audit

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// The values of Filter.Only. The first two select the records that the usage totals count.
const (
	OnlyCalls    = "calls"    // the use records of allowed calls and of denials, except those of streams and lists
	OnlyFailures = "failures" // the outcome records of failed calls
	OnlyActivity = "activity" // all records except those of protocol traffic
	// OnlyFailedHandshakes selects the outcome records of failed handshakes. Nodes up to version 0.8.0 ignore it.
	OnlyFailedHandshakes = "failed-handshakes"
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

// isFailedHandshake reports whether the record is the outcome of a handshake that the server has failed. An error in reply to
// server/discover is no such failure, because the client then tries initialize.
func (r Record) isFailedHandshake() bool {
	hasFailed := r.Status == "upstream_error" || (r.Status == "error" && r.Method == "initialize")
	return r.Kind == KindOutcome && IsHandshake(r.Method) && hasFailed
}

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

// matchesCalls applies the fields SlowerThan, Only and Merge.
func (f *Filter) matchesCalls(r Record) bool {
	if f.SlowerThan > 0 && !r.IsSlowerThan(f.SlowerThan) {
		return false
	}
	switch f.Only {
	case OnlyCalls:
		isDeniedCall := r.Decision == Denied && !IsStreamOrList(r.Method)
		return r.Kind == KindUse && (isDeniedCall || (r.Decision == Allowed && IsCall(r.Method)))
	case OnlyFailures:
		return r.Kind == KindOutcome && IsCall(r.Method) && r.Failed()
	case OnlyFailedHandshakes:
		return r.isFailedHandshake()
	case OnlyActivity:
		if r.IsProtocolTraffic() {
			return false
		}
	}
	return !f.Merge || f.Kind != "" || r.Kind != KindOutcome
}

// indexTerms returns the kind and the decision to look up in a block's index.
func (f *Filter) indexTerms(b block) (kind, decision string) {
	switch {
	case f.Only == OnlyCalls:
		return string(KindUse), f.Decision
	case (f.Only == OnlyFailures || f.Only == OnlyFailedHandshakes) && b.MarksFailures:
		return string(KindOutcome), failedDecision
	}
	return f.Kind, f.Decision
}

// failedDecision is indexed as the decision of a failed outcome, which has none, so that a search for failures can skip blocks.
const failedDecision = "failed"

// firstText returns the value of the first field with this name in a line, or "". The name includes its quotes, colon and opening quote.
func firstText(line []byte, name string) string {
	_, rest, _ := bytes.Cut(line, []byte(name))
	return textAt(rest)
}

// skips reports, faster than decoding could, that a line does not match.
func (f *Filter) skips(line []byte) bool {
	if f.ids != nil && !f.ids[firstText(line, `"id":"`)] {
		return true
	}
	if f.SlowerThan > 0 && isQuick(line, f.SlowerThan) {
		return true
	}
	return (f.Only == OnlyFailures || f.Only == OnlyFailedHandshakes) && firstText(line, `"status":"`) == "ok"
}

// addOutcomes copies its outcome into each record of an allowed request. records must be sorted by time. It drops the oldest records
// as the outcomes' content fills the page.
func (d *folder) addOutcomes(ctx context.Context, page Filter, records []Record, damaged *DamagedError) ([]Record, error) {
	f := Filter{Kind: string(KindOutcome), ids: map[string]bool{}}
	for _, r := range slices.Backward(records) {
		if r.Kind == KindUse && r.Decision == Allowed && r.Method != MethodToken {
			f.ids[r.ID], f.Since = true, r.Time.Add(-time.Minute) // the clock may have been set back during the call
		}
	}
	if len(f.ids) == 0 {
		return records, nil
	}
	err := d.search(ctx, f, damaged, func(outcome Record) bool {
		for i := range records {
			if records[i].ID == outcome.ID && records[i].Kind == KindUse {
				records[i].setOutcome(outcome)
			}
		}
		if outcome.ContentBytes() > 0 {
			excess := max(0, page.contentLimitAt(records))
			clear(records[:excess]) // frees their content
			records = records[excess:]
		}
		delete(f.ids, outcome.ID)
		return len(f.ids) > 0
	})
	return records, err
}

// setStatus copies how a call has ended, without any text or content.
func (r *Record) setStatus(o Record) {
	r.Status = o.Status
	r.Code = o.Code
	r.Cause = o.Cause
	r.Unsent = o.Unsent
}

func (r *Record) setOutcome(o Record) {
	r.setStatus(o)
	r.Error = o.Error
	r.Refusal = o.Refusal
	r.Item = cmp.Or(r.Item, o.Item) // only the outcome names the tool of a recorded task
	r.Result = o.Result
	r.Masked = r.Masked || o.Masked
	r.ContentOmitted = r.ContentOmitted || o.ContentOmitted
	if r.Arguments == nil {
		r.Arguments = o.Arguments
	}
	r.Micros = o.Micros
	if o.Kind == KindOutcome { // otherwise o is a repetition of the request, which has the same outcome
		r.splitDuration(r.Time, o.Time)
	}
	r.Bytes = o.Bytes
	for _, note := range o.Checks {
		if !slices.Contains(r.Checks, note) {
			r.Checks = append(slices.Clip(r.Checks), note)
		}
	}
	r.Redactions = o.Redactions
	r.StalenessMillis = o.StalenessMillis
	r.Stale = r.Stale || o.Stale
}

// MergeCalls returns one record for each request: its first, with the fields of its outcome. A request has several use records if the
// gateway repeated it. records must be sorted by time.
func MergeCalls(records []Record) []Record {
	merged, first := make([]Record, 0, len(records)), map[string]int{}
	for _, r := range records {
		i, seen := first[r.ID]
		switch {
		case r.Kind != KindUse && r.Kind != KindOutcome:
			merged = append(merged, r)
		case !seen:
			first[r.ID], merged = len(merged), append(merged, r)
		case r.Status != "":
			merged[i].setOutcome(r)
		}
	}
	return merged
}
