package client

import (
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// PlannedReplacement returns what a document replaces according to its item in the dry run of a change.
func PlannedReplacement(document manifest.Resource, item wire.ChangedResource) (manifest.Replacement, error) {
	if item.Outcome != wire.Changed || len(item.Before) == 0 || len(item.After) == 0 {
		return manifest.Replacement{}, nil
	}
	stored, err := decodeResource(item.Kind, &item.Before)
	if err != nil {
		return manifest.Replacement{}, err
	}
	result, err := decodeResource(item.Kind, &item.After)
	return manifest.Replacement{Stored: stored, Document: document, Result: result}, err
}

// ReadReplacement reads the resource that a document would replace with result.
func (c *Client) ReadReplacement(ctx context.Context, document, result manifest.Resource) (manifest.Replacement, error) {
	name := wire.ResourceName{Kind: document.Head().Kind, Name: document.Head().Metadata.Name}
	stored, _, err := c.Get(ctx, name.Kind, name.Name)
	if err != nil && !IsNotFound(err) {
		return manifest.Replacement{}, fmt.Errorf("read %s: %w", name, err)
	}
	return manifest.Replacement{Stored: stored, Document: document, Result: result}, nil
}
