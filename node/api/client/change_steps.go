package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy"
)

// The phases of a change that cannot be atomic. What can only restrict calls comes first, and what can only permit them comes last.
const (
	phaseSettings = iota // other documents are validated against them
	phaseNewRestrictions
	phaseDeletedPermits
	phaseChangedRestrictions
	phaseChangedPermits
	phaseOthers
	phaseNewPermits
	phaseOtherDeletions
	phases
)

func phaseOf(item api.ChangedResource) int {
	permits, restricts := false, item.Kind == manifest.KindRedaction || item.Kind == manifest.KindCheck
	if item.Kind == manifest.KindPolicy {
		document := item.After
		if item.Outcome == api.Deleted {
			document = item.Before
		}
		var p manifest.Policy
		_ = json.Unmarshal(document, &p) // an unreadable policy has neither effect
		permits, restricts = policy.Effects(p.Spec.Cedar)
		permits = permits || len(p.Spec.Allow) > 0
	}
	switch isNew := item.Outcome == api.Created; {
	case item.Outcome == api.Deleted && permits && !restricts:
		return phaseDeletedPermits
	case item.Outcome == api.Deleted:
		return phaseOtherDeletions
	case item.Kind == manifest.KindCluster:
		return phaseSettings
	case restricts && isNew && !permits:
		return phaseNewRestrictions
	case restricts:
		return phaseChangedRestrictions
	case permits && isNew:
		return phaseNewPermits
	case permits:
		return phaseChangedPermits
	}
	return phaseOthers
}

var errSkipped = errors.New("an earlier step of the change has failed")

// changeInSteps carries out the dry run plan resource by resource. After a failure it starts no further phase, because a permission must
// not take effect without its restrictions.
func (c *Client) changeInSteps(ctx context.Context, change Change, plan api.ChangeAnswer) (ChangeResult, error) {
	result := ChangeResult{ChangeAnswer: plan, Failed: map[api.ResourceName]error{}}
	var steps [phases][]int
	for i, item := range plan.Items {
		if item.Forbidden != "" {
			return ChangeResult{}, &Error{Status: http.StatusForbidden, Detail: item.String() + " was refused, because " + item.Forbidden}
		}
		if item.Outcome != api.Unchanged {
			phase := phaseOf(item)
			steps[phase] = append(steps[phase], i)
		}
	}
	if warnings := plan.AllWarnings(); change.Strict && len(warnings) > 0 {
		return ChangeResult{}, &Error{Status: http.StatusUnprocessableEntity, Detail: api.MessageStrict + "\n  " + strings.Join(warnings, "\n  ")}
	}
	for _, indexes := range steps {
		skip := len(result.Failed) > 0
		var documents []manifest.Resource
		for _, i := range indexes {
			switch item := plan.Items[i]; {
			case skip:
				result.Failed[item.ResourceName] = errSkipped
			case item.Outcome != api.Deleted:
				documents = append(documents, change.Documents[i])
			default:
				if err := c.Delete(ctx, item.Kind, item.Name); err != nil && !IsNotFound(err) {
					result.Failed[item.ResourceName] = err
				}
			}
		}
		// Within a phase, a redaction must precede a policy that may permit more.
		slices.SortStableFunc(documents, func(x, y manifest.Resource) int { return stepOrder(x) - stepOrder(y) })
		applied, err := c.Apply(ctx, documents, ApplyOptions{})
		if err != nil {
			return result, fmt.Errorf("the change is not atomic while older nodes are members, and a part of it may have been made: %w", err)
		}
		for i, item := range applied.Items {
			if item.Err != nil {
				result.Failed[nameOf(documents[i])] = item.Err
			}
		}
	}
	return result, nil
}

func stepOrder(r manifest.Resource) int {
	if r.Head().Kind == manifest.KindRedaction {
		return -1
	}
	return slices.Index(manifest.Kinds(), r.Head().Kind)
}

func nameOf(r manifest.Resource) api.ResourceName {
	return api.ResourceName{Kind: r.Head().Kind, Name: r.Head().Metadata.Name}
}

// planAtOldNode builds the result of a dry run from the operations of a node that predates api.PathChanges.
func (c *Client) planAtOldNode(ctx context.Context, change Change) (api.ChangeAnswer, error) {
	plan := api.ChangeAnswer{NotAtomic: true}
	applied, err := c.Apply(ctx, change.Documents, ApplyOptions{DryRun: true})
	if err != nil {
		return plan, err
	}
	invalid := &Error{Status: http.StatusUnprocessableEntity, Detail: "the document is not valid"}
	for i, one := range applied.Items {
		name := nameOf(change.Documents[i])
		if one.Err != nil && one.Err.Status != invalid.Status {
			return plan, &Error{Status: one.Err.Status, Detail: name.String() + " was refused, because " + one.Err.Detail}
		}
		if one.Err != nil {
			invalid.Details = append(invalid.Details, detailsAt(fmt.Sprint("body.documents.", i), one.Err)...)
			continue
		}
		plan.Items = append(plan.Items, api.ChangedResource{
			ResourceName: name, Outcome: one.Outcome, SecretChanged: one.SecretChanged, Warnings: one.Warnings, Forbidden: one.Forbidden,
			Before: declaredJSON(one.Before), After: declaredJSON(one.Resource),
		})
	}
	if len(invalid.Details) > 0 {
		return plan, invalid
	}
	deletions, err := c.listDeletions(ctx, change)
	if plan.Items = append(plan.Items, deletions...); err != nil || !change.DryRun {
		return plan, err
	}
	plan.Unexamined = []string{"the node's version examines only changes of policies, and not what a deletion destroys"}
	if change.Preview {
		err = c.previewAtOldNode(ctx, &plan)
	}
	return plan, err
}

// detailsAt returns the details of a document's error, with their locations below location.
func detailsAt(location string, refused *Error) (details []Detail) {
	for _, d := range refused.Details {
		details = append(details, Detail{Message: d.Message, Location: location + strings.TrimPrefix(d.Location, "body")})
	}
	if len(details) == 0 {
		return []Detail{{Message: refused.Detail, Location: location}}
	}
	return details
}

func declaredJSON(r manifest.Resource) json.RawMessage {
	if r == nil {
		return nil
	}
	text, _ := json.Marshal(manifest.Declared(r)) // cannot fail, because r was decoded from JSON
	return text
}

// listDeletions returns the deletions that a change names, followed by those of Prune.
func (c *Client) listDeletions(ctx context.Context, change Change) (items []api.ChangedResource, err error) {
	for _, name := range change.Delete {
		item := api.ChangedResource{ResourceName: name, Outcome: api.Unchanged}
		if r, _, err := c.Get(ctx, name.Kind, name.Name); err == nil {
			item.Outcome, item.Before = api.Deleted, declaredJSON(r)
		} else if !IsNotFound(err) {
			return nil, err
		}
		items = append(items, item)
	}
	named, kinds := map[api.ResourceName]bool{}, map[manifest.Kind]bool{}
	for _, d := range change.Documents {
		named[nameOf(d)], kinds[d.Head().Kind] = true, change.Prune
	}
	for _, k := range slices.Backward(manifest.Kinds()) {
		if !kinds[k] {
			continue
		}
		stored, err := c.List(ctx, k)
		if err != nil {
			return nil, fmt.Errorf("list the resources to prune: %w", err)
		}
		for _, r := range stored {
			if !named[nameOf(r)] {
				items = append(items, api.ChangedResource{ResourceName: nameOf(r), Outcome: api.Deleted, Before: declaredJSON(r)})
			}
		}
	}
	return items, nil
}

func (c *Client) previewAtOldNode(ctx context.Context, plan *api.ChangeAnswer) error {
	var policies []manifest.Resource
	for _, item := range plan.Items {
		if item.Kind != manifest.KindPolicy || item.Outcome == api.Unchanged {
			continue
		}
		document, p := item.After, new(manifest.Policy)
		if item.Outcome == api.Deleted {
			document = item.Before
		}
		if err := json.Unmarshal(document, p); err != nil {
			return err
		}
		p.Spec.Shadow = p.Spec.Shadow || item.Outcome == api.Deleted // a shadow policy is not enforced, like a deleted one
		policies = append(policies, p)
	}
	applied, err := c.Apply(ctx, policies, ApplyOptions{DryRun: true, Preview: true})
	if plan.Calls = applied.Calls; !applied.Unseen.IsZero() {
		plan.Unexamined = append(plan.Unexamined, "calls from before "+applied.Unseen.UTC().Format(time.RFC3339)+" were not examined")
	}
	return err
}
