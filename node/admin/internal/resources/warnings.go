package resources

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type warningsInput struct {
	Kind manifest.Kind `query:"kind" maxLength:"63" doc:"Only resources of this kind, such as Redaction."`
	Name string        `query:"name" maxLength:"63" doc:"Only resources of this name."`
}

func (a *API) serveListWarnings(ctx context.Context, in *warningsInput) (*wire.Warnings, error) {
	found := a.warnings(ctx, a.Store.Read(), references.Selection{Kind: in.Kind, Name: in.Name})
	answer := &wire.Warnings{Items: []wire.Warning{}}
	for _, w := range found {
		answer.Items = append(answer.Items, w.Public())
	}
	return answer, nil
}

// warnings returns the reference check's warnings about the selected resources, and those about their stored secrets.
func (a *API) warnings(ctx context.Context, v raftfsm.View, selected references.Selection) []references.Warning {
	warnings := references.CheckSelected(ctx, v, selected)
	check := func(kind manifest.Kind, name string, secrets map[string]crypto.Secret) {
		for _, pointer := range slices.Sorted(maps.Keys(secrets)) {
			if manifest.HasVariable(secrets[pointer].Expose()) {
				warnings = append(warnings, references.Warning{Kind: kind, Name: name, Pointer: pointer, Message: manifest.UnexpandedVariable})
			}
		}
	}
	for u := range v.Upstreams() {
		if selected.Has(manifest.KindUpstream, u.Name) {
			check(manifest.KindUpstream, u.Name, a.storedSecrets(v, u))
		}
	}
	for p := range v.IdentityProviders() {
		id := raftfsm.IdentityProviderSecret(p.Name)
		if stored, ok := v.Secret(id); ok && selected.Has(manifest.KindIdentityProvider, p.Name) {
			secret, _ := a.Control.Open(stored.Sealed, controlBinding(id, stored.Generation)) // see storedSecrets
			check(manifest.KindIdentityProvider, p.Name, map[string]crypto.Secret{"/spec/clientSecret": secret})
		}
	}
	return warnings
}

// storedSecrets returns an upstream's secrets by the JSON pointers of their fields. A secret that this node cannot decrypt is empty.
func (a *API) storedSecrets(v raftfsm.View, u *raftfsm.Upstream) map[string]crypto.Secret {
	const at = "/spec/credential/"
	query, _ := a.storedQuery(v, u)
	secrets := map[string]crypto.Secret{"/spec/url": crypto.SecretString(query)}
	if len(u.ClientSecret) > 0 {
		secrets[at+"clientSecret"], _ = a.Control.Open(u.ClientSecret, crypto.ClientSecretBinding(u.Name, u.SecretGeneration))
	}
	for _, subject := range []string{raftfsm.SubjectHeaders, raftfsm.SubjectGateway} {
		c, ok := v.Credential(raftfsm.CredentialID(u.Name, subject))
		if !ok || c.Grant != raftfsm.GrantStatic || c.State != raftfsm.CredentialActive {
			continue
		}
		values, _ := a.open(c)
		parameters, _ := url.QueryUnescape(values.Query)
		secrets[at+"header/value"] = crypto.SecretString(values.Main)
		secrets[at+"query"] = crypto.SecretString(parameters)
		for name, value := range values.Headers {
			secrets[at+"headers/"+name] = crypto.SecretString(value)
		}
	}
	return secrets
}
