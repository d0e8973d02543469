package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Draft is a resource of which single fields are being changed, by the command line or by a form.
type Draft struct {
	Resource manifest.Resource
	// Stored and ETag are the version that Resource is an edit of. They are zero for a new resource.
	Stored manifest.Resource
	ETag   string
	// Warnings are those that the node cannot give, because only the assignments show them.
	Warnings []string
}

// NewDraft begins a resource that does not exist yet.
func NewDraft(k manifest.Kind, name string) *Draft {
	r := k.Info().New()
	*r.Head() = manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
	return &Draft{Resource: r}
}

// OpenDraft reads a resource in order to change it. Unlike Get, it refuses fields that only a newer node knows: the write would drop them.
func (c *Client) OpenDraft(ctx context.Context, k manifest.Kind, name string) (*Draft, error) {
	text, header, err := fetchWithHeader[json.RawMessage](ctx, c, request{method: http.MethodGet, path: resourcePath(k, name)})
	if err != nil {
		return nil, err
	}
	stored, err := manifest.Decode(mcp.ObjectOrEmpty(jsontext.Value(text)).Set("status", nil).JSON())
	if err != nil {
		return nil, fmt.Errorf("this program cannot keep all fields of %s (%w): use the release that the cluster runs",
			wire.ResourceName{Kind: k, Name: name}, err)
	}
	return &Draft{Resource: manifest.Declared(stored), Stored: stored, ETag: header.Get("ETag")}, nil
}

// Assign changes fields of a draft. An identity provider's administrators may be given by address or login.
func (c *Client) Assign(ctx context.Context, d *Draft, assignments ...manifest.Assignment) (err error) {
	head, assignments := d.Resource.Head(), slices.Clone(assignments)
	for i, a := range assignments {
		if head.Kind != manifest.KindIdentityProvider || !strings.HasPrefix(a.Field.Path, "admins.") {
			continue
		}
		assignments[i].Values = make([]string, len(a.Values))
		for j, name := range a.Values {
			assignments[i].Values[j], err = c.AdminEntry(ctx, head.Metadata.Name, name)
			if err != nil {
				return err
			}
		}
	}
	edited, err := manifest.Edit(d.Resource, assignments...)
	if err != nil {
		return err
	}
	d.Resource = edited.Resource
	for _, bound := range edited.EmptyBounds() {
		d.Warnings = append(d.Warnings, bound.Error())
	}
	return nil
}

// AdminEntry returns the entry of spec.admins for a known user of the provider. A name that is an entry already stays as it is.
func (c *Client) AdminEntry(ctx context.Context, provider, name string) (string, error) {
	if strings.HasPrefix(name, raftfsm.AdminUser) || strings.HasPrefix(name, raftfsm.AdminGroup) || raftfsm.IsWorkloadEntry(name) {
		return name, nil
	}
	prefix := provider + "#"
	name = strings.TrimPrefix(name, prefix)
	found, err := c.RuleUser(ctx, prefix+name)
	if err == nil && found.ID == prefix+name {
		// The node takes an unknown or unverified name after a prefix for a future user's id. Without the prefix, it refuses such a name.
		found, err = c.RuleUser(ctx, name)
	}
	if err != nil && !IsNotFound(err) {
		return "", err
	}
	subject, isOfProvider := strings.CutPrefix(found.ID, prefix)
	if !isOfProvider {
		return "", &wire.Error{Status: http.StatusUnprocessableEntity, Detail: fmt.Sprintf(
			"%q is no known user of identity provider %s: have them sign in once, or write user:SUBJECT or group:ID", name, provider)}
	}
	return raftfsm.AdminUser + subject, nil
}

// SealNewKeys moves a key that was entered in an upstream's URL or plain headers to its credential, because a node refuses to store it in
// clear. It returns a note about each.
func (d *Draft) SealNewKeys() (notes []string) {
	u, isUpstream := d.Resource.(*manifest.Upstream)
	if !isUpstream {
		return nil
	}
	stored, _ := d.Stored.(*manifest.Upstream)
	return u.Spec.SealNewKeys(stored)
}

// ReduceDescription replaces a REST API's description with its extract, so that it fits into a request.
func (d *Draft) ReduceDescription() error {
	// This program may be of another release than the one that made the stored extract, and must not change it along with another field.
	if stored, ok := d.Stored.(*manifest.Upstream); ok && d.Resource.(*manifest.Upstream).Spec.HasDescription(stored.Record().OpenAPI) {
		return nil
	}
	leftOut, err := manifest.ReduceDescription(d.Resource)
	d.Warnings = append(d.Warnings, leftOut.Texts()...)
	return err
}

// CheckDraft validates a finished draft.
func (c *Client) CheckDraft(ctx context.Context, d *Draft) error {
	if stored, ok := d.Stored.(*manifest.Upstream); ok {
		if err := c.keepRevocation(ctx, stored, d.Resource.(*manifest.Upstream)); err != nil {
			return err
		}
	}
	if problems := d.Resource.Validate(); len(problems) > 0 {
		return problems
	}
	return nil
}

// keepRevocation refuses to change other fields of an upstream whose shared credential is revoked. A node takes any write of that upstream
// as the request for a new credential, which somebody who sets a limit has not made.
func (c *Client) keepRevocation(ctx context.Context, stored, next *manifest.Upstream) error {
	record := stored.Record()
	if record.Source() == raftfsm.SourceNone || record.PerUser() || !reflect.DeepEqual(stored.Spec.Credential, next.Spec.Credential) {
		return nil
	}
	id := raftfsm.CredentialID(record.Name, raftfsm.SubjectGateway)
	all, err := c.Credentials(ctx, CredentialQuery{Upstream: record.Name})
	if slices.ContainsFunc(all, func(one *wire.Credential) bool { return one.ID == id && one.State == raftfsm.CredentialRevoked }) {
		return &wire.Error{
			Status: http.StatusConflict,
			Detail: fmt.Sprintf("credential %s is revoked, and a write of the server would end that: "+
				"first give it a new key or secret, or apply the output of `sallyport get server %s -o yaml`", id, record.Name),
		}
	}
	return err
}

// PutDraft writes a draft, unless somebody else has written the resource since the draft began.
func (c *Client) PutDraft(ctx context.Context, d *Draft, dryRun bool) (Applied, error) {
	applied, err := c.Put(ctx, d.Resource, PutOptions{DryRun: dryRun, IfMatch: d.ETag, Create: d.Stored == nil})
	if hasStatus(err, http.StatusPreconditionFailed) {
		name := wire.ResourceName{Kind: d.Resource.Head().Kind, Name: d.Resource.Head().Metadata.Name}
		return applied, fmt.Errorf("%s was changed meanwhile, so nothing was written: look at it again, and repeat your change", name)
	}
	for _, warning := range d.Warnings {
		if !slices.Contains(applied.Warnings, warning) {
			applied.Warnings = append(applied.Warnings, warning)
		}
	}
	return applied, err
}
