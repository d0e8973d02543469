package client

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// changeTimeout limits the duration of a change, which may have 100,000 documents.
const changeTimeout = 10 * time.Minute

// Change is a change of the configuration. See wire.ChangeRequest.
type Change struct {
	Documents []manifest.Resource
	Delete    []wire.ResourceName
	Prune     bool
	Team      string
	Yes       bool
	wire.ChangeTerms
	wire.ChangeMode
}

// Change makes a change atomically.
func (c *Client) Change(ctx context.Context, change Change) (result wire.ChangeAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	content := wire.ChangeRequest{
		Delete: change.Delete, Prune: change.Prune, Team: change.Team, Yes: change.Yes, ChangeTerms: change.ChangeTerms,
	}
	for _, r := range change.Documents {
		text, err := manifest.Reveal(r)
		if err != nil {
			return result, err
		}
		content.Documents = append(content.Documents, text)
	}
	var body bytes.Buffer
	packed := gzip.NewWriter(&body)
	if err := errors.Join(json.NewEncoder(packed).Encode(content), packed.Close()); err != nil {
		return result, err
	}
	result, err = fetch[wire.ChangeAnswer](ctx, c, request{
		method: http.MethodPost, path: wire.PathChanges, query: modeQuery(change.ChangeMode), body: body.Bytes(),
		header: http.Header{"Content-Encoding": {"gzip"}},
	})
	completeLosses(result.Items)
	return result, explainMissingRoute(err)
}

// lossesOf returns the losses of a response. A node up to 0.4.0 sends only their texts.
func lossesOf(values wire.Losses, texts []string) wire.Losses {
	if len(values) > 0 {
		return values
	}
	return wire.ParseLosses(texts)
}

func completeLosses(items []wire.ChangedResource) {
	for i, item := range items {
		items[i].Losses = lossesOf(item.Losses, item.Destroys)
	}
}

// explainMissingRoute replaces the error of a node that has neither changes nor revisions.
func explainMissingRoute(err error) error {
	if IsNotFound(err) || hasStatus(err, http.StatusMethodNotAllowed) {
		return &wire.Error{
			Status: http.StatusNotImplemented,
			Detail: "the node runs a release older than 0.2.0, or does not serve the admin API " +
				"at this address: upgrade the node, or check --addr",
		}
	}
	return err
}

func modeQuery(mode wire.ChangeMode) url.Values {
	query := url.Values{}
	for name, on := range map[string]bool{"dryRun": mode.DryRun, "preview": mode.DryRun && mode.Preview} {
		if on {
			query.Set(name, "true")
		}
	}
	return query
}

// RevisionQuery selects revisions. Documents adds each resource as it was before and after.
type RevisionQuery struct {
	Resource  wire.ResourceName // the zero value selects all
	Documents bool
}

// Revisions reads a page of the history, newest first.
func (c *Client) Revisions(ctx context.Context, q RevisionQuery, p Page) (wire.List[wire.Revision], error) {
	list, err := page[wire.Revision](ctx, c, wire.PathRevisions, p, map[string]string{
		"kind": string(q.Resource.Kind), "name": q.Resource.Name, "documents": strconv.FormatBool(q.Documents),
	})
	for _, r := range list.Items {
		completeLosses(r.Changes)
	}
	return list, explainMissingRoute(err)
}

// Revision reads one revision with its documents.
func (c *Client) Revision(ctx context.Context, id string) (wire.Revision, error) {
	r, err := get[wire.Revision](ctx, c, wire.PathRevisions+"/"+url.PathEscape(id), nil)
	completeLosses(r.Changes)
	return r, err
}
