package mcp

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"
)

// Before MCP 2026-07-28 ("legacy"), a server asks its client for input with a request of its own. From that revision on ("modern"), it
// answers with an InputRequiredResult, and the client repeats its request with the input (patterns/mrtr). These functions translate between
// the two.

// InputRequest encodes a server's request for input, such as an elicitation, as one entry of the inputRequests of MCP 2026-07-28.
func InputRequest(method string, params jsontext.Value) jsontext.Value {
	if params == nil { // the Go SDK cannot read an entry without params, although those of roots/list are optional
		params = jsontext.Value("{}")
	}
	return Object{{Name: "method", Value: Quote(method)}}.Set("params", params).JSON()
}

// InputRequired builds the result with which a server asks the client for input before it completes a request (InputRequiredResult).
func InputRequired(requests Object) Object {
	return Object{{Name: "resultType", Value: Quote("input_required")}, {Name: "inputRequests", Value: requests.JSON()}}
}

// ElicitationsAsInput converts the error with which an older server asks the user to open a URL (URLElicitationRequiredError) into the
// inputRequests of MCP 2026-07-28. Their keys begin with keyPrefix.
func ElicitationsAsInput(data jsontext.Value, keyPrefix string) (requests Object) {
	members := ObjectOrEmpty(data)
	elicitations := ArrayOrEmpty(members.Get("elicitations"))
	for i, params := range elicitations {
		requests = append(requests, Member{Name: keyPrefix + strconv.Itoa(i), Value: InputRequest("elicitation/create", params)})
	}
	return requests
}

// ErrNoInput means that a client answered a server's request with an error.
var ErrNoInput = errors.New("the client did not provide the input that the server asked for")

// ResponseAsInput converts an older client's response to a server's request into an entry of the inputResponses of MCP 2026-07-28. Only for
// an elicitation can that entry express that the client gave no answer.
func ResponseAsInput(method string, response *Message) (jsontext.Value, error) {
	switch {
	case response.Error == nil:
		return response.Result, nil
	case method == "elicitation/create":
		return jsontext.Value(`{"action":"cancel"}`), nil
	}
	return nil, fmt.Errorf("%w (%s)", ErrNoInput, method)
}

// WithheldResponse returns the error that a server gets in place of a client's response that a check has refused.
func WithheldResponse(id jsontext.Value) []byte {
	return ErrorBody(id, CodeDenied, "the gateway withholds the client's response", nil)
}
