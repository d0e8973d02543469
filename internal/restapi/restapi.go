// Package restapi joins the stored description of a REST API with the other settings of its server. The gateway, previews and offline
// checks all get an API's tools from here, so they agree on them.
package restapi

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/headername"
	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// API is a REST API at its address. It is immutable, and safe for concurrent use.
type API struct {
	*openapi.API
	base string // the server's URL, escaped, without a query and without a final slash
}

// Load builds the tools of an upstream that is a REST API.
func Load(u *raftfsm.Upstream) (*API, error) {
	base, err := baseOf(u)
	if err != nil {
		return nil, err
	}
	tools, err := openapi.Load(u.OpenAPI.Extract, suppliedBy(u))
	if err != nil {
		return nil, err
	}
	return &API{tools, base}, nil
}

// URL returns the address of a request. It still has the placeholders of the keys in the server's path, which the transport fills.
func (a *API) URL(r openapi.Request) string {
	if r.RawQuery == "" {
		return a.base + r.Path
	}
	return a.base + r.Path + "?" + r.RawQuery
}

// baseOf escapes all of the server's path except its placeholders. If one character lacked its escape, package url would escape the whole
// path again by its own rules, and an argument's semicolon would become a delimiter.
func baseOf(u *raftfsm.Upstream) (string, error) {
	address, _, _ := strings.Cut(u.URL, "?")
	parsed, err := url.Parse(strings.NewReplacer("{", "%7B", "}", "%7D").Replace(address))
	if err != nil {
		return "", errors.New("spec.url is malformed") // err would quote the URL, which may hold a key
	}
	base := strings.TrimRight(parsed.String(), "/")
	for _, name := range u.PathKeys {
		base = strings.ReplaceAll(base, "%7B"+name+"%7D", "{"+name+"}")
	}
	return base, nil
}

// suppliedBy names the headers and query parameters that an upstream's settings put into each request.
func suppliedBy(u *raftfsm.Upstream) openapi.Supplied {
	headers := slices.Concat([]string{u.Header, u.TokenHeader}, u.Headers, u.FixedHeaders, u.PassHeaders)
	headers = slices.AppendSeq(headers, maps.Keys(u.PlainHeaders))
	parameters := slices.Clone(u.Parameters)
	_, query, _ := strings.Cut(u.Address(), "?")
	for p := range masking.Parameters(query) {
		name, _ := url.QueryUnescape(p.Name) // a malformed name is that of no argument
		parameters = append(parameters, name)
	}
	return openapi.Supplied{Headers: headers, Query: parameters, IsReservedHeader: headername.IsReserved}
}
