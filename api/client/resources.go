package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// PutOptions holds the options of Client.Put.
type PutOptions struct {
	DryRun bool
	// IfMatch is the ETag that the resource must have. If it is empty, the write is unconditional.
	IfMatch string
	// Create refuses to replace a resource.
	Create bool
}

// Applied is the result of writing one resource.
type Applied struct {
	Outcome       wire.Outcome
	SecretChanged bool
	Warnings      []string
	Notes         []string // the Warnings that only inform
	Calls         []wire.CallChange
	Overrides     []wire.Override
	Losses        wire.Losses
	Resource      manifest.Resource // the resulting resource, or the predicted one in a dry run
	// RollbackProspect is set for a deletion. See wire.ChangedResource.RollbackProspect.
	RollbackProspect string
}

// IsNote reports whether one of the Warnings only informs.
func (a Applied) IsNote(warning string) bool { return slices.Contains(a.Notes, warning) }

// Put creates or replaces a resource. The request contains its secrets, protected only by TLS.
func (c *Client) Put(ctx context.Context, r manifest.Resource, how PutOptions) (Applied, error) {
	body, err := manifest.Reveal(r)
	if err != nil {
		return Applied{}, err
	}
	q := request{
		method: http.MethodPut, path: resourcePath(r.Head().Kind, r.Head().Metadata.Name), body: body, query: url.Values{}, header: http.Header{},
	}
	if how.DryRun {
		q.query.Set("dryRun", "true")
	}
	if how.Create {
		q.header.Set("If-None-Match", "*")
	}
	if how.IfMatch != "" {
		q.header.Set("If-Match", how.IfMatch)
	}
	answer, err := fetch[wire.Applied[json.RawMessage]](ctx, c, q)
	if err != nil {
		return Applied{}, err
	}
	resource, err := decodeResource(r.Head().Kind, answer.Resource)
	return Applied{
		Outcome: answer.Outcome, SecretChanged: answer.SecretChanged, Warnings: answer.Warnings, Calls: answer.Calls, Resource: resource,
		Losses: lossesOf(answer.Losses, answer.Destroys), Notes: answer.Notes, Overrides: answer.Overrides,
	}, err
}

// MayHaveLosses reports whether a write should follow a dry run that looks for losses. A policy holds nothing that a rollback would not
// bring back, and its dry run takes long, because it replays a day of calls.
func MayHaveLosses(k manifest.Kind) bool { return k != manifest.KindPolicy }

// Get reads a resource and its ETag.
func (c *Client) Get(ctx context.Context, k manifest.Kind, name string) (manifest.Resource, string, error) {
	text, header, err := fetchWithHeader[json.RawMessage](ctx, c, request{method: http.MethodGet, path: resourcePath(k, name)})
	if err != nil {
		return nil, "", err
	}
	resource, err := decodeResource(k, &text)
	return resource, header.Get("ETag"), err
}

// List reads all resources of a kind, sorted by name.
func (c *Client) List(ctx context.Context, k manifest.Kind) ([]manifest.Resource, error) {
	answer, err := get[wire.List[json.RawMessage]](ctx, c, "/v1/"+k.Plural(), nil)
	if err != nil {
		return nil, err
	}
	list := make([]manifest.Resource, 0, len(answer.Items))
	for _, text := range answer.Items {
		r, err := decodeResource(k, text)
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}

// AdmitAgent lifts the suspension of an agent, and unblocks its clients after a revocation.
func (c *Client) AdmitAgent(ctx context.Context, name string) (manifest.Agent, error) {
	return fetch[manifest.Agent](ctx, c, request{method: http.MethodPost, path: resourcePath(manifest.KindAgent, name) + "/admit"})
}

// Delete deletes a resource. It does so in a change, because the response to a DELETE has no body for the losses and warnings.
func (c *Client) Delete(ctx context.Context, name wire.ResourceName, dryRun bool) (Applied, error) {
	answer, err := c.Change(ctx, Change{Delete: []wire.ResourceName{name}, ChangeMode: wire.ChangeMode{DryRun: dryRun, Preview: dryRun}})
	if err != nil {
		return Applied{}, err
	}
	if len(answer.Items) == 0 || answer.Items[0].Outcome != wire.Deleted {
		return Applied{}, &wire.Error{Status: http.StatusNotFound, Detail: "there is no " + name.String()}
	}
	warnings := slices.Concat(answer.Items[0].Warnings, answer.Warnings, answer.Unexamined)
	notes := slices.Concat(answer.Items[0].Notes, answer.Notes)
	return Applied{
		Outcome: wire.Deleted, Warnings: warnings, Notes: notes, Calls: answer.Calls, Losses: answer.Items[0].Losses,
		RollbackProspect: answer.Items[0].RollbackProspect(),
	}, nil
}

// EraseUser erases the personal data of a disabled user. block disables the user first.
func (c *Client) EraseUser(ctx context.Context, id, reason string, block bool) error {
	query := url.Values{"block": {strconv.FormatBool(block)}, "reason": {reason}}
	return c.sendNoContent(ctx, request{method: http.MethodDelete, path: "/v1/users/" + url.PathEscape(id), query: query})
}

func resourcePath(k manifest.Kind, name string) string {
	segment := url.PathEscape(name)
	if name == "." || name == ".." { // unescaped, these would lead to another path
		segment = strings.Repeat("%2E", len(name))
	}
	return "/v1/" + k.Plural() + "/" + segment
}

// decodeResource decodes a resource from a response. It ignores unknown fields, which a newer node may send.
func decodeResource(k manifest.Kind, text *json.RawMessage) (manifest.Resource, error) {
	r, err := manifest.New(k)
	if err != nil {
		return nil, err
	}
	if text == nil {
		return nil, fmt.Errorf("read the node's response: it contains no %s", k)
	}
	if err := json.Unmarshal(*text, r); err != nil {
		return nil, fmt.Errorf("read the node's response: %w", err)
	}
	manifest.UnlabelClaims(r)
	return r, nil
}
