package manifest

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/internal/restapi"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// DescriptionPointer is the position of a REST API's description in the document of its upstream.
const DescriptionPointer = "/spec/openapi/document"

// OpenAPISpec makes a server of a REST API.
type OpenAPISpec struct {
	// Document is the API's description in OpenAPI 2.0, 3.0 or 3.1, as JSON or YAML. A file in `valueFrom` may have up to 32 MiB. The gateway
	// stores and returns only an extract of the selected operations.
	Document Text `json:"document,omitzero"`
	// Operations are the operations to offer, as names or patterns of tools: all by default. To add some, give the original document again.
	Operations []string `json:"operations,omitempty" maxItems:"1024" nullable:"false"`
	// Omit names the parameters and fields that are never offered as arguments.
	Omit []string `json:"omit,omitempty" maxItems:"256" nullable:"false"`
}

func (o *OpenAPISpec) validate(p *Problems) {
	if o != nil && o.Document.IsZero() {
		p.add(DescriptionPointer, "is missing: give the API's OpenAPI description, or remove openapi for an MCP server")
	}
}

func (o *OpenAPISpec) record() raftfsm.OpenAPI {
	if o == nil {
		return raftfsm.OpenAPI{}
	}
	return raftfsm.OpenAPI{Extract: o.Document.String(), Operations: o.Operations, Omit: o.Omit}
}

func openAPIOf(r *raftfsm.Upstream) *OpenAPISpec {
	if !r.IsREST() {
		return nil
	}
	return &OpenAPISpec{Document: NewText(r.OpenAPI.Extract), Operations: r.OpenAPI.Operations, Omit: r.OpenAPI.Omit}
}

// HasDescription reports whether the spec has exactly a stored description and its selection, which need no further reduction.
func (s *UpstreamSpec) HasDescription(stored raftfsm.OpenAPI) bool {
	own := s.OpenAPI.record()
	return own.Extract == stored.Extract && slices.Equal(own.Operations, stored.Operations) && slices.Equal(own.Omit, stored.Omit)
}

// unresolvedDescription returns the valueFrom of an upstream's description, or nil if r has none.
func unresolvedDescription(r Resource) *Source {
	if u, ok := r.(*Upstream); ok && u.Spec.OpenAPI != nil {
		return u.Spec.OpenAPI.Document.unresolved()
	}
	return nil
}

// resolveDescription reads the valueFrom of an upstream's description. Unlike a secret, a description is large, and may contain any text.
func resolveDescription(r Resource, from Sources, p *Problems) {
	source := unresolvedDescription(r)
	if source == nil {
		return
	}
	if from.ReadDescription != nil {
		from.ReadFile = from.ReadDescription
	}
	switch text, problem := readSource(source, from); {
	case problem == "":
		r.(*Upstream).Spec.OpenAPI.Document = NewText(string(text))
	case !from.Optional:
		p.add(DescriptionPointer, "%s", problem)
	}
}

// ReduceDescription replaces the description of a REST API with its extract, and returns a warning for each operation that is left out. It
// does nothing for other resources, and while the description is unresolved. A client calls it so that a large description fits into a
// request. A node calls it for whatever arrives, which changes nothing in an extract.
func ReduceDescription(r Resource) (warnings Problems, err error) {
	u, ok := r.(*Upstream)
	if !ok || u.Spec.OpenAPI == nil || u.Spec.OpenAPI.Document.String() == "" {
		return nil, nil
	}
	reduced := *u.Spec.OpenAPI
	selection := openapi.Selection{Operations: reduced.Operations, Omit: reduced.Omit}
	extract, leftOut, err := openapi.Reduce([]byte(reduced.Document.String()), selection)
	if err != nil {
		return nil, Problems{{Pointer: DescriptionPointer, Message: err.Error()}}
	}
	reduced.Document = NewText(extract)
	u.Spec.OpenAPI = &reduced
	for _, text := range leftOut {
		warnings.add(DescriptionPointer, "%s", text)
	}
	return warnings, nil
}

// ReduceDescription applies the function of that name to the document, and keeps the warnings for ClientWarnings.
func (d *Document) ReduceDescription() (err error) {
	d.leftOut, err = ReduceDescription(d.Resource)
	return err
}

// RESTTools returns the tools of an upstream that is a REST API and whose description has been reduced. An MCP server has none.
func (u *Upstream) RESTTools() ([]openapi.Tool, error) {
	record := u.Record()
	if !record.IsREST() {
		return nil, nil
	}
	api, err := restapi.Load(&record)
	if err != nil {
		return nil, Problems{{Pointer: DescriptionPointer, Message: err.Error()}}
	}
	return api.Tools(), nil
}
