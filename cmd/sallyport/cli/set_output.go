package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// printFields prints paragraphs, because a table would cut the descriptions off.
func (a *app) printFields(c *cobra.Command, k manifest.Kind) error {
	const indent = "    "
	fields := k.Fields()
	return a.print(c, fields, func(t *table) {
		for _, f := range fields {
			value := strings.ToUpper(string(f.Type))
			if len(f.Choices) > 0 {
				value = strings.Join(f.Choices, "|")
			}
			switch {
			case f.Type == manifest.TypeSecret:
				t.line(f.Path + ".valueFrom.env=VARIABLE")
			case f.Type == manifest.TypeBoolean:
				t.line(f.Path + "=true|false")
			case f.Type == manifest.TypeObject:
				t.line(f.Path + "+='{FIELD: VALUE, ...}'")
			case f.IsList:
				t.line(f.Path + "=" + value + ",...")
			default:
				t.line(f.Path + "=" + value)
			}
			if f.Description != "" {
				t.text(wrapLine(indent+f.Description, defaultHelpWidth, len(indent)))
			}
			if f.ItemsMayHaveCommas() {
				t.text(indent + `If an item contains a comma, write '["a, b", "c"]'.`)
			}
		}
	})
}

// printEdit prints the result of set or create in the form of apply. A dry run includes the diff.
func (a *app) printEdit(c *cobra.Command, item wire.ChangedResource, calls []wire.CallChange, dryRun bool) error {
	change := wire.ChangeAnswer{Items: []wire.ChangedResource{item}, Calls: calls}
	results := resultsOf(change)
	if dryRun {
		if err := addDiffs(results, change.Items, func(int) string { return "after the change" }); err != nil {
			return err
		}
	}
	return a.printChange(c, change, results, dryRun, false)
}

// reportWritten says what a write has cost, and whether the servers that the resource names can be used.
// It fails if an existing upstream does not work with its new key, so that a script does not go on to delete the old one.
func reportWritten(ctx context.Context, c *cobra.Command, node *client.Client, r manifest.Resource, item wire.ChangedResource) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, effect := range item.Losses.Effects() {
		note(c, "%s: the change %s", item.ResourceName, effect)
	}
	switch r := r.(type) {
	case *manifest.IdentityProvider:
		for _, problem := range node.IssuerProblems(ctx, []string{item.Name}, issuerPatience) {
			note(c, "note: %s: %s", item.ResourceName, problem)
		}
	case *manifest.Upstream:
		if text := r.MaskingNote(); text != "" && item.SecretChanged {
			note(c, "note: %s: %s", item.ResourceName, text)
		}
		if r.Spec.Credential.Shared {
			noteSharedAccount(ctx, c, node, item.Name)
			return nil
		}
		mayHaveOtherTools := item.Outcome == wire.Created || item.SecretChanged || r.Spec.OpenAPI != nil
		if record := r.Record(); record.PerUser() || !mayHaveOtherTools {
			return nil
		}
		switch tools, err := node.FetchTools(ctx, item.Name); {
		case err == nil:
			note(c, "%s has %s", item.ResourceName, counted(len(tools), "tool"))
		case item.Outcome == wire.Changed && client.HasNewKey(r):
			return fmt.Errorf("the new key is stored, but %s did not list its tools (%s): "+
				"try again with `sallyport tool list %s`, or set another key", item.ResourceName, err.Error(), item.Name)
		default:
			note(c, "warning: %s did not list its tools: %s", item.ResourceName, err)
		}
	}
	return nil
}
