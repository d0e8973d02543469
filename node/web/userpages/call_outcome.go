package userpages

import (
	"cmp"
	"strconv"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// This file words what became of a call, for every page that shows one. An audit record's error is for operators and can name internal
// addresses, so the words are chosen by the record's decision, status, cause and code.

// callOutcome is what a user is told about the end of a call.
type callOutcome struct {
	Status badge
	// Verb is what the app did, and precedes the tool's name in a sentence.
	Verb string
	// Reason explains a failure, and names no server. Effect says whether the tool has run, unless that is evident.
	Reason, Effect string
}

const (
	reasonUnknown = "your IT team can look it up by this call's id."
	reasonCutOff  = "a node of the gateway was cut off from the others."

	effectNone    = "The tool did not run."
	effectUnknown = "The tool may have run: check before you repeat the call."
)

func callOutcomeOf(r audit.Record) callOutcome {
	switch {
	case r.Decision == auditrecord.Asked, r.Status == "approval":
		return callOutcome{Status: badge{"needs approval", "warn"}, Verb: "asked for approval to use"}
	case r.EndedInLink():
		return callOutcome{Status: badge{"needs you", "warn"}, Verb: "needed you to connect or sign in for", Effect: effectOf(r)}
	case r.Decision == auditrecord.Denied:
		return callOutcome{Status: badge{"refused", "bad"}, Verb: "was denied"}
	case r.Status == "":
		return callOutcome{Status: badge{"no result yet", "unknown"}, Verb: "called", Effect: effectOf(r)}
	case r.Status == "ok" && r.Cause != "": // the app may have fetched the result on another stream
		return callOutcome{Status: badge{"result unknown", "unknown"}, Verb: "called", Reason: causeReason(r.Cause), Effect: effectOf(r)}
	case r.Status == "ok":
		return callOutcome{Status: badge{Text: "succeeded"}, Verb: "used"}
	case r.Status == "input_required":
		return callOutcome{Status: badge{"asked for input", "unknown"}, Verb: "was asked for more input by"}
	case r.Status == "cancelled":
		return callOutcome{Status: badge{"cancelled", "unknown"}, Verb: "did not finish a call of", Effect: effectOf(r)}
	}
	return callOutcome{
		Status: badge{"failed", "warn"}, Verb: "made a failed call of", Reason: cmp.Or(failureReason(r), reasonUnknown), Effect: effectOf(r),
	}
}

// effectOf says whether a call that has not succeeded has run. A call may have run unless its record says otherwise, which the records of
// versions up to 0.8.0 never do.
func effectOf(r audit.Record) string {
	switch {
	case r.Method != "tools/call", r.Decision == auditrecord.Denied:
		return ""
	case r.Unsent:
		return effectNone
	}
	return effectUnknown
}

// failureReason explains why an allowed call has failed. It returns "" for a status that only a later version knows.
func failureReason(r audit.Record) string {
	switch r.Status {
	case "upstream_error":
		return cmp.Or(causeReason(r.Cause), "the gateway got no usable answer from the server.")
	case "tool_error":
		return "the tool reported an error to your app."
	case "error":
		if r.Code == strconv.Itoa(mcp.CodeInvalidParams) {
			return "the server did not accept the name or the arguments that your app sent."
		}
		return "the server answered your app with an error."
	case "denied":
		return "one of your company's checks or approvals stopped the call or its result."
	case "refused":
		return "the gateway could no longer allow the call, or could not check it."
	case "redacted":
		return "a rule that protects your company's data blocked the call or its result."
	case "revoked":
		return "the access expired or was ended during the call."
	case "limited":
		return "the gateway had too many calls, or too much data, at that moment."
	case "connect":
		return "the server needs you to connect an account or sign in."
	case "stale":
		return reasonCutOff
	case "forwarded":
		return "the call was passed to another node of the gateway, and its result is not known here."
	}
	return ""
}

func causeReason(cause auditrecord.Cause) string {
	switch cause {
	case auditrecord.CauseUnreachable:
		return "the server could not be reached."
	case auditrecord.CauseTimeout:
		return "the server did not answer in time."
	case auditrecord.CauseConnectionLost:
		return "the connection to the server ended before the result came."
	case auditrecord.CauseServerError:
		return "the server is down or has an internal error."
	case auditrecord.CauseThrottled:
		return "the server gets too many requests, and asks you to wait."
	case auditrecord.CauseRejected:
		return "the server refused access to the account or key that was used."
	case auditrecord.CauseTooLarge:
		return "the result was too large. Ask for less data."
	case auditrecord.CauseConfiguration:
		return "the gateway's settings for the server do not work. Tell your IT team."
	case auditrecord.CauseGateway:
		return "the gateway, or a service that it needs, had a problem."
	}
	return ""
}

// denialReason returns a denial's reason only if its code is one with which the caller is told the same. Other reasons are for operators,
// and can name internal addresses. So can those that versions before 0.7.0 have recorded, which have no code.
func denialReason(r audit.Record) string {
	if r.IsDenialSummary() {
		return r.Reason
	}
	switch code, _ := strconv.Atoi(r.Code); code {
	case mcp.CodeDenied, mcp.CodeConnectNeeded, mcp.CodeLimited, mcp.CodeRedaction, mcp.CodeInvalidParams:
		return r.Reason
	case mcp.CodeStale:
		return reasonCutOff + " Try again."
	case mcp.CodeUpstream:
		return "the gateway could not sign in to this server, or reach it. If that happens again, tell your IT team."
	}
	return reasonUnknown
}
