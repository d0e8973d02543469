package wire

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// Error is an error response from the node, decoded from its problem document (RFC 9457).
type Error struct {
	Status  int // the HTTP status code
	Detail  string
	Details []Detail
}

// Error returns the node's message, followed by one line per detail.
func (e *Error) Error() string {
	text := cmp.Or(e.Detail, strings.ToLower(http.StatusText(e.Status)))
	for _, d := range e.Details {
		text += "\n  "
		if field := strings.TrimPrefix(strings.TrimPrefix(d.Location, "body"), "."); field != "" {
			text += field + ": "
		}
		text += d.Message
	}
	return text
}

// GetStatus implements huma.StatusError, as the errors of a node's own operations do.
func (e *Error) GetStatus() int { return e.Status }

// Problems converts the error's details to problems, which can be located in the document that was sent.
func (e *Error) Problems() (problems manifest.Problems) {
	for _, d := range e.Details {
		pointer := strings.ReplaceAll(strings.TrimPrefix(d.Location, "body"), ".", "/")
		problems = append(problems, manifest.Problem{Pointer: pointer, Message: d.Message})
	}
	return problems
}

// Detail is one validation error within an Error.
type Detail struct {
	Message  string `json:"message"`
	Location string `json:"location"` // the invalid field, such as body.spec.url
}
