package mcp

import (
	"errors"
	"fmt"
	"net/url"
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

// Link is a web page that a server asks the user to open.
type Link struct {
	URL, Message string
	params       jsontext.Value // the whole elicitation
}

// ElicitedLinks returns the links in the data of error -32042 (URLElicitationRequiredError). It leaves out all but http and https URLs,
// because opening another scheme can run a script or a program.
func ElicitedLinks(data jsontext.Value) (links []Link) {
	for _, params := range ArrayOrEmpty(ObjectOrEmpty(data).Get("elicitations")) {
		elicitation := ObjectOrEmpty(params)
		address, _ := elicitation.Text("url")
		message, _ := elicitation.Text("message")
		mode, _ := elicitation.Text("mode")
		u, err := url.Parse(address)
		if mode == "url" && err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" {
			links = append(links, Link{URL: address, Message: message, params: params})
		}
	}
	return links
}

// LinksAsInput converts links into the inputRequests of MCP 2026-07-28. Their keys begin with keyPrefix.
func LinksAsInput(links []Link, keyPrefix string) (requests Object) {
	for i, link := range links {
		requests = append(requests, Member{Name: keyPrefix + strconv.Itoa(i), Value: InputRequest("elicitation/create", link.params)})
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
