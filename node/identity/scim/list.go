package scim

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// maxPage is the maximum number of resources in one response.
const maxPage = 200

// pager returns up to limit records, without the first skip, and the number of all records.
type pager[T any] func(skip, limit int) (page []T, total int)

func pagesOf[T any](records []T) pager[T] {
	return func(skip, limit int) ([]T, int) {
		rest := records[min(skip, len(records)):]
		return rest[:min(limit, len(rest))], len(records)
	}
}

// list returns the requested page of records (RFC 7644 section 3.4.2), which must have a stable order. render converts a record to a
// resource with at least the attributes that the request selects.
func list[T any](r *request, pages pager[T], render func(T) object) (*response, error) {
	start, err := r.number("startIndex", 1)
	if err != nil {
		return nil, err
	}
	count, err := r.number("count", maxPage)
	if err != nil {
		return nil, err
	}
	start, count = max(start, 1), min(max(count, 0), maxPage)
	records, total := pages(start-1, count)
	page := []any{}
	for _, record := range records {
		page = append(page, r.wanted.project(render(record)))
	}
	return listOf(page, start, total), nil
}

func listOf(page []any, start, total int) *response {
	return &response{status: http.StatusOK, body: object{
		"schemas":      []any{"urn:ietf:params:scim:api:messages:2.0:ListResponse"},
		"totalResults": total, "startIndex": start, "itemsPerPage": len(page), "Resources": page,
	}}
}

// number returns an integer query parameter, or absent if it is not set.
func (r *request) number(name string, absent int) (int, error) {
	text := r.query.Get(name)
	if text == "" {
		return absent, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, badRequest(invalidValue, "%s is not a whole number.", name)
	}
	return n, nil
}

// filter parses the request's filter, and returns nil if there is none. It refuses sortBy, because a client would misread unsorted results.
func (r *request) filter() (expression, error) {
	if r.query.Get("sortBy") != "" {
		return nil, notImplemented("Sorting is not supported. Leave sortBy out.")
	}
	text := r.query.Get("filter")
	if text == "" {
		return nil, nil
	}
	e, err := parseFilter(text)
	if err != nil {
		return nil, badRequest(invalidFilter, "The filter is invalid: %v.", err)
	}
	return e, nil
}

// selection holds the attributes and excludedAttributes parameters (RFC 7644 section 3.9). Each attribute is a path of names.
type selection struct {
	only    [][]string // nil selects all
	without [][]string
}

func selected(query url.Values) (selection, error) {
	var s selection
	for parameter, names := range map[string]*[][]string{"attributes": &s.only, "excludedAttributes": &s.without} {
		for name := range strings.SplitSeq(query.Get(parameter), ",") {
			if name = strings.TrimSpace(name); name == "" {
				continue
			}
			p, err := attribute(name)
			if err != nil {
				return selection{}, badRequest(invalidValue, "%s is invalid: %v.", parameter, err)
			}
			*names = append(*names, p.names())
		}
	}
	return s, nil
}

// mentioned returns a selection of the attributes that a filter reads.
func mentioned(filter expression) selection {
	s := selection{only: [][]string{}}
	for _, c := range filter.comparisons() {
		s.only = append(s.only, c.path.names())
	}
	return s
}

func (p path) names() []string {
	return slices.DeleteFunc([]string{p.schema, p.name, p.sub}, func(name string) bool { return name == "" })
}

// has reports whether the selection includes an attribute or any of its sub-attributes.
func (s selection) has(name string) bool {
	if s.only != nil {
		whole, parts := below(s.only, name)
		return whole || parts != nil
	}
	whole, _ := below(s.without, name)
	return !whole
}

// within reports whether the selection includes only attributes from names.
func (s selection) within(names ...string) bool {
	return s.only != nil && !slices.ContainsFunc(s.only, func(path []string) bool {
		return len(path) > 0 && !slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, path[0]) })
	})
}

// project returns a resource with only the selected attributes. It always keeps schemas and id.
func (s selection) project(o object) object {
	rest := o
	if s.only != nil {
		rest = choose(rest, s.only, true)
	}
	rest = choose(rest, s.without, false)
	rest["schemas"], rest["id"] = o["schemas"], o["id"]
	return rest
}

// choose returns the named attributes of o if keep is true, and all other attributes otherwise.
func choose(o object, named [][]string, keep bool) object {
	chosen := object{}
	for name, v := range o {
		switch whole, parts := below(named, name); {
		case whole && keep, !whole && parts == nil && !keep:
			chosen[name] = v
		case !whole && parts != nil:
			chosen[name] = chooseIn(v, parts, keep)
		}
	}
	return chosen
}

func chooseIn(v any, named [][]string, keep bool) any {
	switch v := v.(type) {
	case object:
		return choose(v, named, keep)
	case []any:
		chosen := make([]any, len(v))
		for i, e := range v {
			chosen[i] = chooseIn(e, named, keep)
		}
		return chosen
	}
	return v
}

// below reports whether the paths name a whole attribute, and otherwise returns the paths of its named sub-attributes.
func below(named [][]string, name string) (whole bool, parts [][]string) {
	for _, path := range named {
		if len(path) == 0 || !strings.EqualFold(path[0], name) {
			continue
		}
		if len(path) == 1 {
			return true, nil
		}
		parts = append(parts, path[1:])
	}
	return false, parts
}
