package resources

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The history has placeholders instead of secrets. A rollback fills them with the values in its request. The other placeholders stand
// for the secrets that are stored now, as in any write. If there are none, or they are for another recipient, the rollback asks for them.

// placeholdersIn returns a document of the history or of declaredJSON, and its placeholders. An empty document has none.
func placeholdersIn(k manifest.Kind, document []byte) (manifest.Resource, []manifest.Placeholder) {
	r := k.Info().New()
	_ = json.Unmarshal(document, r) // a document that cannot be read is reported when it is planned
	return r, manifest.Placeholders(r)
}

func storedSecretsIn(k manifest.Kind, document []byte) []string {
	r, _ := placeholdersIn(k, document)
	return manifest.StoredSecrets(r)
}

// hasDestroyedSecret reports whether an edit may have replaced or removed a secret.
func hasDestroyedSecret(done *raftfsm.Edit) bool {
	before, after := storedSecretsIn(manifest.Kind(done.Kind), done.Before), storedSecretsIn(manifest.Kind(done.Kind), done.After)
	return slices.ContainsFunc(before, func(field string) bool { return done.SecretChanged || !slices.Contains(after, field) })
}

// fillSecrets puts the given secrets into the documents of a rollback's edits.
func fillSecrets(edits []*edit, given []wire.GivenSecret) error {
	byName := map[wire.ResourceName]*edit{}
	for _, e := range edits {
		byName[e.ResourceName] = e
	}
	for i, secret := range given {
		problem := func(text string) error {
			return manifest.Problems{{Pointer: fmt.Sprint("/secrets/", i), Message: text}}
		}
		e, ok := byName[secret.ResourceName]
		if !ok {
			return problem("is for a resource that this rollback does not write")
		}
		r, placeholders := placeholdersIn(e.Kind, e.document)
		position := slices.IndexFunc(placeholders, func(p manifest.Placeholder) bool { return p.Path == secret.Field })
		if position < 0 {
			return problem("is for a field in which " + e.String() + " had no secret: a dry run lists the fields")
		}
		if secret.Value.Value().Empty() {
			return problem("has no value: give the secret itself")
		}
		placeholders[position].Fill(secret.Value.Value())
		var err error
		e.document, err = manifest.Reveal(r)
		if err != nil {
			return err
		}
		e.givenSecrets++
	}
	return nil
}

// askForSecrets sets e.AskedSecrets. refused are the problems that planning the edit has found with its placeholders.
func (e *edit) askForSecrets(refused manifest.Problems) {
	_, placeholders := placeholdersIn(e.Kind, e.document)
	present := storedSecretsIn(e.Kind, e.undoes.After) // isAsLeft has compared it with the state
	// Planning stops at the first stored secret that is for another recipient, so the others are probably unusable too.
	areUnusable := slices.ContainsFunc(placeholders, func(p manifest.Placeholder) bool {
		isRefused := slices.ContainsFunc(refused, func(problem manifest.Problem) bool { return problem.Pointer == p.Pointer })
		return isRefused && slices.Contains(present, p.Path)
	})
	for _, p := range placeholders {
		isRequired := areUnusable || !slices.Contains(present, p.Path)
		if isRequired || e.undoes.SecretChanged {
			e.AskedSecrets = append(e.AskedSecrets, wire.AskedSecret{Field: p.Path, Required: isRequired})
		}
	}
}

// noteKeptSecrets says that a secret which the revision has replaced keeps its new value. The history does not say which secret that was.
func (e *edit) noteKeptSecrets() {
	hasSameFields := slices.Equal(storedSecretsIn(e.Kind, e.undoes.Before), storedSecretsIn(e.Kind, e.undoes.After))
	if len(e.AskedSecrets) > 0 && !e.RequiresSecrets() && hasSameFields && e.givenSecrets == 0 {
		e.NotRestored = append(e.NotRestored, "its earlier secret")
		return
	}
	for _, secret := range e.AskedSecrets {
		if !secret.Required {
			e.NotRestored = append(e.NotRestored, "the earlier value of the "+secret.Label()+", if the revision replaced it")
		}
	}
}

// hasRevokedSecret reports whether a credential that all callers of an upstream share is revoked. A rollback must not replace it.
func hasRevokedSecret(v raftfsm.View, name wire.ResourceName) bool {
	return name.Kind == manifest.KindUpstream && slices.ContainsFunc(sharedCredentialIDs(name.Name), func(id string) bool {
		c, ok := v.Credential(id)
		return ok && c.State == raftfsm.CredentialRevoked
	})
}

// previewWithoutSecrets plans an edit as if its secrets had been given, for a dry run. It takes the path of a reader's preview, which
// seals and compares no secret.
func (a *API) previewWithoutSecrets(ctx context.Context, v raftfsm.View, e *edit) (err error) {
	r, placeholders := placeholdersIn(e.Kind, e.document)
	if e.Kind == manifest.KindRole || e.Kind == manifest.KindCluster { // a reader's preview needs the URLs of new webhooks
		for _, p := range placeholders {
			p.Fill(crypto.SecretString("https://webhook.invalid/"))
		}
	}
	e.document, err = manifest.Reveal(r)
	if err != nil {
		return err
	}
	forbidden := e.Forbidden
	err = a.kinds[e.Kind].planEdit(route.WithCaller(ctx, route.Principal{Role: wire.RoleViewer}), v, e)
	e.Forbidden = forbidden
	return err
}

// refuseMissingSecrets fails if an edit lacks required secrets while another deletes a resource. Half the rollback of a rename would
// delete the server under its new name, and not bring back the old one.
func refuseMissingSecrets(edits []*edit) error {
	if !slices.ContainsFunc(edits, func(e *edit) bool { return e.Outcome == wire.Deleted }) {
		return nil
	}
	var missing []string
	for _, e := range edits {
		for _, secret := range e.AskedSecrets {
			if secret.Required {
				missing = append(missing, "the "+secret.Label()+" of "+e.String())
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return huma.Error422UnprocessableEntity("nothing was changed, because the rollback would delete a resource, " +
		"and needs secrets to bring back another: give " + strings.Join(abbreviate(missing), ", ") + ", or skip the resources that lack them")
}

// secretProblems returns the problems of a plan that are about missing secrets.
func secretProblems(planErr error) manifest.Problems {
	problems, _ := errors.AsType[manifest.Problems](planErr)
	return slices.DeleteFunc(slices.Clone(problems), func(p manifest.Problem) bool { return !p.NeedsSecret })
}
