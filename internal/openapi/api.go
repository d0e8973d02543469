package openapi

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// API holds the tools of an extract. It is immutable, and safe for concurrent use.
type API struct {
	tools []Tool
	plans map[string]*plan
}

// Tool is an operation as MCP clients see it.
type Tool struct {
	Name string
	// Method and Path are those of the operation, as the description has them.
	Method, Path string
	// Definition is the tool's element in the result of tools/list.
	Definition jsontext.Value
}

// Tools returns the tools, sorted by name. The caller must not modify them.
func (a *API) Tools() []Tool { return a.tools }

// Supplied describes the parts of a request that callers may not set. The parameters that it matches are not arguments.
type Supplied struct {
	// Headers and Query name the headers and query parameters that the server's settings supply, in any letter case.
	Headers, Query []string
	// IsReservedHeader reports whether callers may never set a header. It receives the canonical name, and may be nil.
	IsReservedHeader func(name string) bool
}

// hasHeader also matches underscores in place of hyphens, because servers in the tradition of CGI do not tell them apart.
func (s Supplied) hasHeader(name string) bool {
	canonical := func(name string) string { return http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-")) }
	name = canonical(name)
	isSupplied := slices.ContainsFunc(s.Headers, func(supplied string) bool { return canonical(supplied) == name })
	return isSupplied || (s.IsReservedHeader != nil && s.IsReservedHeader(name))
}

// hasPair reports whether a pair in the query or in a form would compete with a supplied one. Many servers read both places as one, and
// take key[x] for a value of key.
func (s Supplied) hasPair(name string) bool {
	outer, _, _ := strings.Cut(name, "[")
	return slices.ContainsFunc(s.Query, func(supplied string) bool { return fold(supplied) == fold(name) || fold(supplied) == fold(outer) })
}

// Load builds the tools of an extract that [Reduce] has returned. Their definitions take at most 2 MiB together.
func Load(extract string, supplied Supplied) (*API, error) {
	api, _, err := load(extract, supplied)
	return api, err
}

var errNotExtract = errors.New("the stored description is not one that Sallyport has reduced: give the original file again")

// load also returns warnings about what it could not offer. They do not depend on supplied, and neither does an error.
func load(extract string, supplied Supplied) (*API, []string, error) {
	if len(extract) > MaxExtractBytes {
		return nil, nil, errNotExtract
	}
	root, err := parseJSON([]byte(extract))
	if err != nil {
		return nil, nil, err
	}
	recorded, err := readRecord(root)
	if err != nil {
		return nil, nil, err
	}
	if !recorded.isExtract {
		return nil, nil, errNotExtract
	}
	content, warnings, err := readContent(root, recorded.selection)
	if err != nil {
		return nil, nil, err
	}
	api, toolWarnings, err := content.build(supplied)
	if err != nil {
		return nil, nil, err
	}
	return api, append(warnings, toolWarnings...), nil
}

// build returns the tools of content that was read from an extract, and warnings about what it could not offer.
func (c *content) build(supplied Supplied) (*API, []string, error) {
	b := &builder{
		api:       &API{plans: map[string]*plan{}},
		supplied:  supplied,
		omissions: newOmissions(c.selection.Omit),
		merger:    newMerger(),
	}
	for _, op := range c.operations {
		if unsupported := b.addTool(op, c.rivals[op]); unsupported != nil {
			b.warnings = append(b.warnings, leftOut(op.name, op.endpoint, unsupported))
		}
		if err := b.merger.effort.err(); err != nil {
			return nil, nil, err
		}
		if b.toolsBytes > maxToolsBytes {
			return nil, nil, fmt.Errorf("the tools of the selected operations (%d) take more than %d MiB: %s",
				len(c.operations), maxToolsBytes>>20, selectFewer)
		}
	}
	slices.SortFunc(b.api.tools, func(a, b Tool) int { return strings.Compare(a.Name, b.Name) })
	return b.api, append(b.warnings, b.omissions.warnings()...), nil
}

// builder builds the tools of one extract.
type builder struct {
	api       *API
	supplied  Supplied
	omissions omissions
	merger    *merger
	warnings  []string
	// toolsBytes is the size of the definitions so far, with the arguments that the server's settings supply.
	toolsBytes int
}

// addTool adds the tool for an operation, or says why there is none.
//
// The arguments are named before any is withheld, so that a change to omit or to the server's settings never gives a rule's argument
// another meaning. The definition is fitted before the supplied ones are withheld, so that an extract which Reduce has accepted fits
// with all settings.
func (b *builder) addTool(op *operation, rivals []*route) error {
	all, err := b.listArguments(op)
	if err != nil {
		return err
	}
	var offered []*argument
	for _, a := range all {
		if !b.omissions.match(a.key, a.name) && !a.isInOmittedObject {
			offered = append(offered, a)
		} else if a.place == inPath {
			return fmt.Errorf("openapi.omit names %q, which is a part of the path", a.key)
		}
	}
	levels, ok := fitDefinition(b.merger, op, offered)
	if !ok {
		return fmt.Errorf("the names of its %d arguments take more than %d KiB", len(offered), maxToolBytes>>10)
	}
	definition := printDefinition(b.merger, op, offered, levels)
	b.toolsBytes += len(definition)
	if isSupplied := func(a *argument) bool { return b.isSupplied(op, a) }; slices.ContainsFunc(offered, isSupplied) {
		offered = slices.DeleteFunc(offered, isSupplied)
		definition = printDefinition(b.merger, op, offered, levels)
	}
	b.api.tools = append(b.api.tools, Tool{Name: op.name, Method: op.method, Path: op.path, Definition: slices.Clone(definition)})
	b.api.plans[op.name] = b.newPlan(op, offered, all, rivals)
	return nil
}

func (b *builder) isSupplied(op *operation, a *argument) bool {
	switch a.place {
	case inHeader:
		return b.supplied.hasHeader(a.key)
	case inQuery:
		return b.supplied.hasPair(a.key)
	case inBody:
		return op.body.isForm() && !a.isWholeBody && b.supplied.hasPair(a.key)
	default:
		return false
	}
}
