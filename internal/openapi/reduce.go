package openapi

import (
	"fmt"
	"slices"
	"strings"
)

// Reduce returns the extract of a description in JSON or YAML, and a warning for each selected operation that is left out. The result
// depends only on the arguments, and the extract of an extract with the same selection is that extract, without warnings.
//
// An extract has lost the operations that its selection excluded. If description is an extract and s asks for more than it has, the error
// asks for the original file. An empty Selection means everything: to keep an extract's selection, pass [SelectionOf].
func Reduce(description []byte, s Selection) (extract string, warnings []string, err error) {
	root, err := parse(description)
	if err != nil {
		return "", nil, err
	}
	content, warnings, err := readContent(root, s)
	if err != nil {
		return "", nil, err
	}
	extract, err = content.print()
	if err != nil {
		return "", nil, err
	}
	// Building the tools here proves that every node can build them later.
	isExtract := extract == string(description)
	var api *API
	var toolWarnings []string
	if isExtract { // reading it again would give the same content
		api, toolWarnings, err = content.build(Supplied{})
	} else {
		api, toolWarnings, err = load(extract, Supplied{})
	}
	if err != nil {
		return "", nil, err
	}
	warnings = append(warnings, toolWarnings...)
	if len(api.tools) == 0 && len(warnings) == 0 {
		return "", nil, errNoOperations
	}
	if len(api.tools) == 0 {
		return "", nil, fmt.Errorf("no selected operation gives a tool: %s", warnings[0])
	}
	if isExtract {
		return extract, nil, nil // the first reduction has given the warnings
	}
	return extract, limitWarnings(warnings), nil
}

// content is what an extract holds.
type content struct {
	title, version string
	selection      Selection
	operations     []*operation
	// shared are the schemas that the operations refer to, sorted by name.
	shared []*sharedSchema
	// others are the operations that are not in the extract, but that an argument in the path of an operation could spell.
	others []endpoint
	// rivals has, for each operation, all operations that its arguments could spell.
	rivals map[*operation][]*route
}

// readContent reads the selected operations of a description or an extract, and everything that they need.
func readContent(root *value, s Selection) (c *content, warnings []string, err error) {
	d, err := newDescription(root)
	if err != nil {
		return nil, nil, err
	}
	recorded, err := readRecord(root)
	if err != nil {
		return nil, nil, err
	}
	found, err := d.listOperations()
	if err != nil {
		return nil, nil, err
	}
	selected, err := s.choose(found.entries, recorded)
	if err != nil {
		return nil, nil, err
	}
	operations, inUse, warnings, err := d.readOperations(selected)
	if err != nil {
		return nil, nil, err
	}
	for _, u := range found.unreadable {
		warnings = append(warnings, printable(fmt.Sprintf("the operations at %.200s are left out: %v", u.path, u.reason)))
	}
	c = &content{
		title:      shorten(root.get("info").get("title").string(), maxKeyBytes),
		version:    shorten(root.get("info").get("version").string(), maxKeyBytes),
		selection:  s,
		operations: operations,
		shared:     sharedSchemas(inUse),
	}
	c.rivals, c.others, err = findRivals(operations, slices.Concat(found.endpoints(), recorded.others))
	return c, warnings, err
}

// endpoints returns all endpoints that the API may have.
func (found inventory) endpoints() (endpoints []endpoint) {
	for _, e := range found.entries {
		endpoints = append(endpoints, e.endpoint)
	}
	for _, u := range found.unreadable {
		for _, method := range methods {
			endpoints = append(endpoints, endpoint{method, u.path})
		}
	}
	return endpoints
}

func sharedSchemas(inUse map[*schema]bool) (shared []*sharedSchema) {
	for s := range inUse {
		if s.reference != nil {
			shared = append(shared, s.reference)
		}
	}
	slices.SortFunc(shared, func(a, b *sharedSchema) int { return strings.Compare(a.name, b.name) })
	return slices.Compact(shared)
}

func limitWarnings(warnings []string) []string {
	const maxWarnings = 200
	if len(warnings) <= maxWarnings {
		return warnings
	}
	return append(warnings[:maxWarnings], fmt.Sprintf("%d more warnings are not shown: %s", len(warnings)-maxWarnings, selectFewer))
}
