package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/schema/resolved"
	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// inputSchema is the part of a tool's JSON input schema that policy validation uses.
type inputSchema struct {
	properties map[string]property
	required   []string
	closed     bool // the tool accepts no other arguments (additionalProperties is false)
}

// property is the schema of one argument, or of a part of it.
type property struct {
	Type       jsontext.Value      `json:"type"`
	Properties map[string]property `json:"properties"`
	Items      *property           `json:"items"`
	Required   []string            `json:"required"`
	Additional jsontext.Value      `json:"additionalProperties"`
	Patterns   jsontext.Value      `json:"patternProperties"`
}

// readSchema parses an input schema. An upstream can send anything, so an invalid schema yields an empty result instead of an error.
func readSchema(raw []byte) inputSchema {
	var p property
	if jsonv2.Unmarshal(raw, &p, jsonv2.MatchCaseInsensitiveNames(false)) != nil {
		return inputSchema{}
	}
	return inputSchema{properties: p.Properties, required: p.Required, closed: string(p.Additional) == "false"}
}

func noSuchArgument(tool, name string, known map[string]property) string {
	names := strings.Join(slices.Sorted(maps.Keys(known)), ", ")
	return fmt.Sprintf("tool %s has no argument `%s`: it has %s", tool, name, cmp.Or(names, "none"))
}

// UnknownArgument describes an argument, or a member of one, that the tool's input schema does not list, or returns "". isForbidden is set
// if the schema also says that there are no others. A schema that lists nothing, or explicitly allows others, has no unknown arguments.
func UnknownArgument(t *raftfsm.Tool, arguments jsontext.Value) (problem string, isForbidden bool) {
	var p property
	if jsonv2.Unmarshal(t.InputSchema, &p) != nil {
		return "", false
	}
	return p.unknownMember(raftfsm.ToolID(t.Upstream, t.Name), "", arguments)
}

func (p property) unknownMember(tool, prefix string, value jsontext.Value) (problem string, isForbidden bool) {
	isClosed := string(p.Additional) == "false"
	listsAll := len(p.Patterns) == 0 && (isClosed || (len(p.Additional) == 0 && len(p.Properties) > 0))
	members := mcp.ObjectOrEmpty(value)
	for _, m := range members {
		found := ""
		forbidden := isClosed
		if part, ok := p.Properties[m.Name]; ok {
			found, forbidden = part.unknownMember(tool, prefix+m.Name+".", m.Value)
		} else if listsAll {
			found = noSuchArgument(tool, prefix+m.Name, p.Properties)
		}
		if found != "" && forbidden {
			return found, true
		}
		problem = cmp.Or(problem, found)
	}
	return problem, false
}

// cedar returns the Cedar type that this argument's values have when a call is evaluated. ok is false if the schema does not determine it.
func (p property) cedar() (is resolved.IsType, ok bool) {
	switch string(p.Type) {
	case `"string"`:
		return resolved.StringType{}, true
	case `"integer"`, `"number"`: // both count as Long; comparing a fraction fails at run time, which denies the call
		return resolved.LongType{}, true
	case `"boolean"`:
		return resolved.BoolType{}, true
	case `"array"`:
		if p.Items == nil {
			return nil, false
		}
		element, ok := p.Items.cedar()
		return resolved.SetType{Element: element}, ok
	case `"object"`:
		record := resolved.RecordType{}
		for name, part := range p.Properties {
			is, ok := part.cedar()
			if !ok {
				return nil, false
			}
			record[types.String(name)] = resolved.Attribute{Type: is}
		}
		return record, len(record) > 0
	}
	return nil, false
}
