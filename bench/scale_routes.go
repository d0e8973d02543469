package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// exampleOf returns the name of a resource that every Estate has.
func exampleOf(k manifest.Kind) string {
	switch k {
	case manifest.KindCluster:
		return "default"
	case manifest.KindIdentityProvider:
		return staff.Provider
	case manifest.KindUpstream:
		return peer.NameOf("server", 0)
	}
	return peer.NameOf(strings.ToLower(string(k)), 0)
}

func exampleGroup() string { return staff.Provider + "#" + staff.Group(1).ExternalID() }

// routeExamples returns the addresses at which to measure each GET route that needs parameters. A route without any is not measured.
func routeExamples(revision string) map[string][]string {
	user, group := url.QueryEscape(staff.Number(0).UserID()), url.QueryEscape(exampleGroup())
	examples := map[string][]string{
		"/v1/access":           {"/v1/access?agent=" + peer.WidestAgent, "/v1/access?upstream=server-0000", "/v1/access?user=" + user},
		"/v1/access/overrides": {"/v1/access/overrides?policy=policy-0000"},
		"/v1/access/rules":     {"/v1/access/rules?upstream=server-0000"},
		"/v1/access/user":      {"/v1/access/user?name=" + user},
		"/v1/tools/report":     {"/v1/tools/report?tool=server-0000/t1"},
		"/v1/revisions/{id}":   {"/v1/revisions/" + revision},

		"/v1/groups/{id}":         {"/v1/groups/" + group},
		"/v1/groups/{id}/members": {"/v1/groups/" + group + "/members"},
		"/v1/users/{id}":          {"/v1/users/" + user},
		"/v1/users/{id}/problems": {"/v1/users/" + user + "/problems"},

		// These belong to a sign-in, a restore and a revocation that are under way.
		"/v1/login": nil, "/v1/restore": nil, "/v1/revocations/{id}/progress": nil,
	}
	for _, k := range manifest.Kinds() {
		examples["/v1/"+k.Plural()+"/{name}"] = []string{"/v1/" + k.Plural() + "/" + exampleOf(k)}
	}
	return examples
}

// measureRoutes measures each GET route of the OpenAPI document. It fails at a new route that needs an example.
func (r estateRun) measureRoutes(ctx context.Context) error {
	browser, err := r.NewAdminBrowser(ctx)
	if err != nil {
		return err
	}
	document, err := browser.Open(ctx, r.Origin+"/v1/openapi.json")
	if err != nil {
		return err
	}
	var api struct {
		Paths map[string]struct{ Get *struct{} }
	}
	history, err := r.Admin.Revisions(ctx, client.RevisionQuery{}, client.Page{Limit: 1})
	if err := errors.Join(err, json.Unmarshal([]byte(document.Source), &api)); err != nil {
		return err
	}
	examples := routeExamples(history.Items[0].ID)
	var failures []error
	for _, path := range slices.Sorted(maps.Keys(api.Paths)) {
		addresses, hasExamples := examples[path]
		if !hasExamples && api.Paths[path].Get != nil {
			addresses = []string{path}
		}
		for _, address := range addresses {
			name := "GET " + path
			if _, query, ok := strings.Cut(address, "?"); ok {
				parameter, _, _ := strings.Cut(query, "=")
				name += "?" + parameter
			}
			page, err := r.measurePage(ctx, browser, name, r.Origin+address)
			if err == nil && page.StatusCode != http.StatusOK {
				err = fmt.Errorf("%s: status %d: %.200s", name, page.StatusCode, page.Source)
			}
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}

func (r estateRun) measurePage(ctx context.Context, b *browsertest.Browser, name, address string) (page *browsertest.Page, err error) {
	err = r.measure(name, func() (operationCost, error) {
		if page, err = b.Open(ctx, address); err != nil {
			return operationCost{}, err
		}
		return operationCost{output: len(page.Source)}, nil
	})
	return page, err
}
