package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// consoleForm is a form of the console, whose button sends it to the path of its page.
type consoleForm struct {
	path, query string
	typed       url.Values // nil for the YAML editor
}

// estateForms returns a representative set of the console's forms. The next apply of the estate's file undoes their edits.
func estateForms() []consoleForm {
	group := url.Values{"kind": {"group"}, "group": {exampleGroup()}, "tools": {"all"}}
	return []consoleForm{
		{path: "resources/upstreams/edit", query: "name=server-0000"},
		{path: "resources/agents/edit", query: "name=agent-0005"},
		{path: "resources/policies/edit", query: "name=policy-0002"},
		{path: "upstreams/give", query: "name=server-0000", typed: group},
		{path: "access/withdraw", query: "upstream=server-0000", typed: group},
	}
}

func (r estateRun) measureForms(ctx context.Context) error {
	b, err := r.NewAdminBrowser(ctx)
	if err != nil {
		return err
	}
	for _, form := range estateForms() {
		if err := r.measureForm(ctx, b, form); err != nil {
			return fmt.Errorf("the form %s: %w", form.path, err)
		}
	}
	return nil
}

// measureForm measures the preview of a form, and then its confirmation.
func (r estateRun) measureForm(ctx context.Context, b *browsertest.Browser, f consoleForm) error {
	action := "/console/" + f.path
	page, err := b.Open(ctx, r.Origin+action+"?"+f.query)
	if err != nil {
		return err
	}
	values, err := lastFormOf(page, action)
	if err != nil {
		return err
	}
	maps.Copy(values, f.typed)
	previewAction := action
	if f.typed == nil {
		values.Set("text", withDescription(values.Get("text")))
		previewAction = strings.TrimSuffix(action, "edit") + "check"
	}
	if page, err = r.measurePost(ctx, b, "preview "+action, previewAction, values); err != nil {
		return err
	}
	if values, err = lastFormOf(page, action); err != nil {
		return err
	}
	if page, err = r.measurePost(ctx, b, "save "+action, action, values); err != nil {
		return err
	}
	if page.Request.Method != http.MethodGet { // a form that has taken effect redirects
		return fmt.Errorf("the confirmation has not saved anything: %.900s", mainOf(page))
	}
	return nil
}

// mainOf returns a page's source from the point at which it would explain a refusal.
func mainOf(page *browsertest.Page) string {
	_, main, _ := strings.Cut(page.Source, "<main")
	return main
}

// withDescription makes an edit that every kind of resource accepts.
func withDescription(document string) string {
	return strings.Replace(document, "metadata:\n", "metadata:\n  description: Edited in the console.\n", 1)
}

// lastFormOf returns what a browser sends for the last form that has a button for an action.
func lastFormOf(page *browsertest.Page, action string) (url.Values, error) {
	forms, err := browsertest.Forms(page.Source)
	if err != nil {
		return nil, err
	}
	for _, form := range slices.Backward(forms) {
		if slices.Contains(form.Targets, action) {
			return form.Values, nil
		}
	}
	return nil, fmt.Errorf("%s (status %d) has no form for %s", page.Request.URL, page.StatusCode, action)
}

func (r estateRun) measurePost(
	ctx context.Context, b *browsertest.Browser, name, action string, values url.Values,
) (page *browsertest.Page, err error) {
	err = r.measure(name, func() (operationCost, error) {
		if page, err = b.Send(ctx, r.Origin+action, values); err != nil {
			return operationCost{}, err
		}
		if page.StatusCode != http.StatusOK {
			return operationCost{}, fmt.Errorf("status %d: %.900s", page.StatusCode, mainOf(page))
		}
		return operationCost{output: len(page.Source)}, nil
	})
	return page, err
}
