// Package repair puts list entries and tool results into a form that clients can read.
//
// The MCP SDKs validate a list as a whole, so at /mcp one malformed entry would cost a client the entries of all upstreams. The rules here
// follow what the SDKs refuse, and TestSDKClientsCanReadListsDespiteMalformedUpstreamEntries in test/interop compares the two. A repair
// changes only what the client gets: policies, pins, redactions and checks read the upstream's own text.
package repair

import (
	"bytes"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Forms holds an entry as the clients of each era get it.
type Forms struct {
	Modern, Legacy jsontext.Value
	// Err says why the entry must be left out instead. It quotes nothing from the entry.
	Err error
}

// Size estimates the memory of f, which may be nil.
func (f *Forms) Size() int {
	if f == nil {
		return 0
	}
	const overhead = 128
	return overhead + len(f.Modern) + len(f.Legacy)
}

// Entry repairs a tool, prompt, resource or resource template. list is the member of the result that holds it, such as "tools". Entry
// returns nil if all clients can read the entry as it is.
func Entry(list string, text jsontext.Value) *Forms {
	fields := fieldsOf(list)
	if fields == nil {
		return nil
	}
	modern, err := decodable(text)
	if err != nil {
		return &Forms{Err: err}
	}
	modern, err = object(fields)(withResourceName(list, modern))
	if err != nil {
		return &Forms{Err: err}
	}
	legacy := modern
	if list == "tools" {
		legacy, err = legacyTool(modern)
	}
	if err != nil {
		return &Forms{Err: err}
	}
	if bytes.Equal(modern, text) && bytes.Equal(legacy, text) {
		return nil
	}
	return &Forms{Modern: modern.Clone(), Legacy: legacy} // modern may be a part of the whole page, which must not stay in memory for it
}

// fieldsOf returns the members that MCP defines for the entries of a list. Clients ignore all others.
func fieldsOf(list string) []field {
	switch list {
	case "tools":
		return toolFields
	case "prompts":
		return promptFields
	case "resources":
		return resourceFields
	case "resourceTemplates":
		return templateFields
	}
	return nil
}

var (
	toolFields = withCommonFields(
		required("inputSchema", inputSchema),
		optional("outputSchema", object([]field{optional("$schema", aString)})),
		optional("annotations", object([]field{
			optional("title", aString),
			optional("readOnlyHint", aBoolean),
			optional("destructiveHint", aBoolean),
			optional("idempotentHint", aBoolean),
			optional("openWorldHint", aBoolean),
		})),
		optional("execution", object([]field{optional("taskSupport", oneOf("required", "optional", "forbidden"))})),
	)
	promptFields = withCommonFields(
		optional("arguments", listOf(object([]field{
			required("name", aString),
			optional("title", aString),
			optional("description", aString),
			optional("required", aBoolean),
		}))),
	)
	resourceFields = withCommonFields(required("uri", aString), optional("mimeType", aString), optional("size", anInteger), annotations)
	templateFields = withCommonFields(required("uriTemplate", aString), optional("mimeType", aString), annotations)

	annotations = optional("annotations", object([]field{
		optional("audience", listOf(oneOf("user", "assistant"))),
		optional("priority", aFraction),
		optional("lastModified", aTime),
	}))
)

func withCommonFields(own ...field) []field {
	return append(
		own,
		required("name", aString),
		optional("title", aString),
		optional("description", aString),
		optional("_meta", anObject),
		optional("icons", listOf(object([]field{
			required("src", aString),
			optional("mimeType", aString),
			optional("sizes", listOf(aString)),
			optional("theme", oneOf("light", "dark")),
		}))),
	)
}

// withResourceName names a resource or template after its address if it has no name. Clients require a name, but only display it.
func withResourceName(list string, text jsontext.Value) jsontext.Value {
	var address string
	switch list {
	case "resources":
		address = "uri"
	case "resourceTemplates":
		address = "uriTemplate"
	default:
		return text
	}
	entry := mcp.ObjectOrEmpty(text)
	if entry.Get("name").Kind() == '"' {
		return text
	}
	return entry.Set("name", entry.Get(address)).JSON()
}
