package resources

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/keys/vault"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Vault reads secrets that upstreams refer to.
type Vault interface {
	// Read returns the key-value pairs at path. It returns no values and no error if the secret does not exist.
	Read(ctx context.Context, path string) (map[string]crypto.Secret, error)
}

var (
	errNotListed = errors.New("the path is not listed for this server: an owner has to add it to spec.secretPaths of the Cluster first")
	errNoValue   = errors.New("there is no such value in Vault")
)

type plannedSettingsKey struct{}

// withPlannedSettings makes the rest of a dry run see the Cluster settings that an earlier document would write. Otherwise a dry run of
// /v1/apply would refuse a request that both allows a Vault path (spec.secretPaths) and uses it.
func withPlannedSettings(ctx context.Context, earlier *edit) context.Context {
	if put, ok := earlier.command.(*raftfsm.PutSettings); ok {
		return context.WithValue(ctx, plannedSettingsKey{}, &put.Settings)
	}
	return ctx
}

// refReader returns a function that reads one upstream's Vault references. It reads each path once, so that related values come from the
// same version, and never reads a path that spec.secretPaths does not list.
func (a *API) refReader(ctx context.Context, v raftfsm.View, upstream string) func(*manifest.VaultRef) (crypto.Secret, error) {
	settings, planned := ctx.Value(plannedSettingsKey{}).(*raftfsm.Settings)
	if !planned {
		settings, _ = v.Settings()
	}
	reads := map[string]func() (map[string]crypto.Secret, error){}
	return func(ref *manifest.VaultRef) (crypto.Secret, error) {
		if !settings.SecretPathListed(upstream, ref.Path) {
			return crypto.Secret{}, errNotListed
		}
		if reads[ref.Path] == nil {
			reads[ref.Path] = sync.OnceValues(func() (map[string]crypto.Secret, error) { return a.Vault.Read(ctx, ref.Path) })
		}
		values, err := reads[ref.Path]()
		if errors.Is(err, vault.ErrNoEngine) {
			err = fmt.Errorf("%w: %w", errNoValue, err)
		}
		if err == nil && values[ref.Key].Empty() {
			err = errNoValue
		}
		return values[ref.Key], err
	}
}

// fillRefs reads the document's Vault references, and validates their values like inline secrets.
func (a *API) fillRefs(ctx context.Context, v raftfsm.View, d *manifest.Upstream) error {
	var problems manifest.Problems
	old, exists := v.Upstream(d.Metadata.Name)
	read := a.refReader(ctx, v, d.Metadata.Name)
	filled := false
	for _, f := range d.SecretFields() {
		ref := f.Secret.Ref()
		if ref == nil {
			// Refuse {set: true} for a value from Vault: without its reference, deleting the secret in Vault would no longer withdraw the copy.
			if exists && f.In(old.SecretRefs) != nil && f.Secret.Given() && f.Secret.Value().Empty() {
				problems = append(problems, secretNeeded(f.Pointer, "the stored value is from Vault and is kept only with its reference")...)
			}
			continue
		}
		switch value, err := read(ref); {
		case errors.Is(err, errNotListed):
			problems = append(problems, manifest.Problem{Pointer: f.Pointer, Message: err.Error()})
		case errors.Is(err, vault.ErrDenied), errors.Is(err, vault.ErrNoEngine):
			problems = append(problems, manifest.Problem{Pointer: f.Pointer, Message: "cannot be read from Vault: " + err.Error()})
		case errors.Is(err, errNoValue): // one message for a missing path and a missing key, to hide which secrets exist
			problems = append(problems, manifest.Problem{
				Pointer: f.Pointer, Message: "cannot be read from Vault: check path and key, and that the value is a string",
			})
		case err != nil:
			return huma.Error502BadGateway(fmt.Sprintf("the leader cannot read %s from Vault: %v", ref.Path, err))
		default:
			f.Secret.Fill(value)
			filled = true
		}
	}
	if filled {
		problems = append(problems, d.Validate()...)
	}
	if len(problems) > 0 {
		return problems
	}
	return nil
}

// redirectsRefs reports whether c would send Vault secrets to a destination that no owner has approved. Secret paths are granted by
// upstream name, so an operator could otherwise point that name at their own server, even by deleting the upstream first.
func redirectsRefs(v raftfsm.View, c *raftfsm.PutUpstream) bool {
	next := &c.Upstream
	if len(next.SecretRefs) == 0 {
		return false
	}
	old, ok := v.Upstream(next.Name)
	if !ok || len(old.SecretRefs) == 0 {
		return true
	}
	return old.Address() != next.Address() || c.Query != nil || old.Grant != next.Grant || destinationChange(old, next) != ""
}

// reroutesRefs reports whether a change may alter the headers or query parameters that are sent together with a secret from Vault. Servers
// can route requests by those too, so such a change could send the secret elsewhere.
func reroutesRefs(old, next *raftfsm.Upstream, valuesChanged bool) bool {
	if old == nil || len(old.SecretRefs) == 0 || len(next.SecretRefs) == 0 {
		return false
	}
	return changesRouting(old, next) || (valuesChanged && hasInlineKey(next))
}

// hasInlineKey reports whether an upstream has a key that is neither from Vault nor entered by each user.
func hasInlineKey(u *raftfsm.Upstream) bool {
	return slices.ContainsFunc(manifest.UpstreamOf(u, !u.EachUser).SecretFields(), func(f manifest.SecretField) bool {
		return f.Place != "" && f.Secret.Given() && f.Secret.Ref() == nil
	})
}
