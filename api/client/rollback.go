package client

import (
	"context"
	"net/http"
	"net/url"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// Rollback undoes one revision as a new revision. The request contains its secrets, protected only by TLS.
func (c *Client) Rollback(ctx context.Context, id string, r wire.RollbackRequest, mode wire.ChangeMode) (wire.ChangeAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	body, err := jsonv2.Marshal(r, manifest.RevealSecrets())
	if err != nil {
		return wire.ChangeAnswer{}, err
	}
	path := wire.PathRevisions + "/" + url.PathEscape(id) + "/rollback"
	result, err := fetch[wire.ChangeAnswer](ctx, c, request{method: http.MethodPost, path: path, query: modeQuery(mode), body: body})
	completeLosses(result.Items)
	return result, err
}

// SecretQuestion is a secret that a rollback asks for.
type SecretQuestion struct {
	wire.AskedSecret
	Resource wire.ResourceName
}

// QuestionsOf returns the secrets that the dry run of a rollback asks for.
func QuestionsOf(preview wire.ChangeAnswer) (all []SecretQuestion) {
	for _, item := range preview.Items {
		for _, secret := range item.AskedSecrets {
			all = append(all, SecretQuestion{secret, item.ResourceName})
		}
	}
	return all
}

// Name returns KIND/NAME:FIELD.
func (q SecretQuestion) Name() string { return q.Resource.String() + ":" + q.Field }

// Answer returns the entry of wire.RollbackRequest.Secrets that gives the secret a value.
func (q SecretQuestion) Answer(value crypto.Secret) wire.GivenSecret {
	return wire.GivenSecret{ResourceName: q.Resource, Field: q.Field, Value: manifest.NewSecret(value)}
}

// TestGivenSecrets lists the tools of the upstreams that a rollback has given secrets, and returns a warning for each that fails.
func (c *Client) TestGivenSecrets(ctx context.Context, given []wire.GivenSecret, result wire.ChangeAnswer) (warnings []string) {
	needsTest := map[wire.ResourceName]bool{}
	for _, item := range result.Items {
		needsTest[item.ResourceName] = item.Kind == manifest.KindUpstream && !item.Skipped
	}
	for _, secret := range given {
		if !needsTest[secret.ResourceName] {
			continue
		}
		needsTest[secret.ResourceName] = false
		if _, err := c.FetchTools(ctx, secret.Name); err != nil && !LacksOwnAccount(err) {
			warnings = append(warnings, secret.ResourceName.String()+" did not list its tools: "+err.Error())
		}
	}
	return warnings
}
