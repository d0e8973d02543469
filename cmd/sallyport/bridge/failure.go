package bridge

import (
	"errors"
	"fmt"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// JSON-RPC error codes of `sallyport connect`. Like the node's codes (1001 to 1006), they are outside the range that JSON-RPC and MCP
// reserve.
const (
	codeUnreachable   = 1101 // no node could be reached, so the request did not run
	codeToken         = 1102 // the node refused the token
	codeHTTP          = 1103 // the node returned an HTTP error
	codeBroken        = 1104 // the response is missing or unusable; the request may have run
	codeNotConfigured = 1105 // the command was started without something it needs, such as a token
)

const tokenAdvice = "issue a token with `sallyport token issue`, set SALLYPORT_TOKEN to it or store it with `sallyport connect --save`, " +
	"and start the client again"

// failure explains why a message got no response from a node. For a request it becomes a JSON-RPC error; otherwise it is only logged.
type failure struct {
	code            int
	message         string
	data            mcp.Object
	mayHaveRun      bool // the request was sent, and nothing shows that it was refused
	connectionBroke bool // the connection broke, so an idempotent request can be retried
}

func newFailure(code int, format string, args ...any) *failure {
	return &failure{code: code, message: fmt.Sprintf(format, args...)}
}

// unknownOutcome returns the failure of a request that was sent and got no usable response.
func unknownOutcome(format string, args ...any) *failure {
	f := newFailure(codeBroken, format, args...)
	f.mayHaveRun = true
	return f
}

// brokenConnection returns a failure caused by a broken connection, as opposed to an error from the node.
func brokenConnection(format string, args ...any) *failure {
	f := unknownOutcome(format, args...)
	f.connectionBroke = true
	return f
}

func isBrokenConnection(err error) bool {
	var f *failure
	return errors.As(err, &f) && f.connectionBroke
}

func (f *failure) Error() string { return f.message }

// response encodes f as the JSON-RPC error response to id. A nil id is written as null.
func (f *failure) response(id jsontext.Value) []byte {
	if f.data == nil {
		return mcp.ErrorBody(id, f.code, f.message, nil)
	}
	return mcp.ErrorBody(id, f.code, f.message, f.data.JSON())
}
