package mcp

import (
	"bytes"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"
)

// SessionLost classifies an upstream's error response, given its status and the first bytes of its body. gone means that the upstream has
// lost the session. It signals that with 404, or on older SDKs with 400 and "No valid session ID provided" or "Server not initialized".
// answered means that the error carries the request's id, or is too truncated to tell. The request may then have run, and must not be
// retried.
func SessionLost(status int, start []byte, id jsontext.Value) (gone, answered bool) {
	words := bytes.ToLower(start)
	gone = bytes.Contains(words, []byte("session")) || bytes.Contains(words, []byte("not initialized"))
	if status != http.StatusNotFound && (status != http.StatusBadRequest || !gone) {
		return false, false
	}
	if at := bytes.IndexByte(start, '{'); at >= 0 { // skips "data:" in a server-sent event
		o, err := ParseObject(start[at:])
		// The braces of a 404 page in HTML belong to its styles or scripts.
		isTruncated := err != nil && (status == http.StatusBadRequest || bytes.Contains(start, []byte(`"jsonrpc"`)))
		answered = isTruncated || (id != nil && SameID(o.Get("id"), id))
	}
	return gone || !answered, answered
}
