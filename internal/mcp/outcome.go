package mcp

import (
	"bytes"
	"net/http"
	"strings"
)

const (
	// MayHaveRun are the words by which a failure says that a tool call is not safe to repeat. docs/reference/errors.md promises them to
	// clients.
	MayHaveRun = "the call may have run"
	// AdviceMayHaveRun is the whole warning.
	AdviceMayHaveRun = MayHaveRun + ": check its effects before you repeat it"
)

// WarnMayHaveRun adds the warning to a failure's message, unless the message quotes a failure that has it.
func WarnMayHaveRun(message string) string {
	if strings.Contains(message, MayHaveRun) {
		return message
	}
	return message + "; " + AdviceMayHaveRun
}

// IsRefusal reports whether an HTTP response without a JSON-RPC response shows a node's client that its request did not run. start holds
// the first bytes of the body.
func IsRefusal(resp *http.Response, start []byte) bool {
	if bytes.Contains(start, []byte(MayHaveRun)) { // nodes up to 0.4.0 end a running call with 401, and only these words reveal that
		return false
	}
	if resp.StatusCode == http.StatusServiceUnavailable { // a proxy's 503, unlike a node's, may mean that the node died during the call
		return strings.HasPrefix(resp.Header.Get("Content-Type"), "application/problem+json")
	}
	return resp.StatusCode >= 300 && resp.StatusCode < 500
}
