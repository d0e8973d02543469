package wire

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// Warning describes one field of a resource that is probably a mistake.
type Warning struct {
	Kind    manifest.Kind `json:"kind"`
	Name    string        `json:"name"`
	Pointer string        `json:"pointer,omitempty" doc:"The field, as a JSON pointer."`
	Message string        `json:"message"`
}

// Text returns the field and the message.
func (w Warning) Text() string {
	return manifest.Problem{Pointer: w.Pointer, Message: w.Message}.Error()
}

// String returns the resource, the field and the message.
func (w Warning) String() string {
	return strings.ToLower(string(w.Kind)) + "/" + w.Name + ": " + w.Text()
}
