package resources

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// identityProviders defines the IdentityProvider resource. Operators may not write it, because its writer can sign in as any of its users.
func (a *API) identityProviders() resource[manifest.IdentityProvider] {
	return resource[manifest.IdentityProvider]{
		kind:    manifest.KindIdentityProvider,
		writers: route.Security,
		find: func(v raftfsm.View, name string) (*manifest.IdentityProvider, uint64, bool) {
			r, ok := v.IdentityProvider(name)
			if !ok {
				return nil, 0, false
			}
			d := manifest.IdentityProviderOf(r)
			d.Status.LastError = manifest.LastErrorOf(r.LastError)
			d.Status.Warnings = identity.LeaverWarnings(v, r)
			return d, r.ModifyIndex, true
		},
		plan: a.planProvider,
		delete: func(name, _ string) raftfsm.Command {
			return &raftfsm.DeleteIdentityProvider{Name: name, Time: a.Now()}
		},
	}
}

// previewProvider predicts the result of writing an identity provider, for callers who may only do a dry run. It never compares secrets
// with the stored ones, so these callers cannot test guesses.
func previewProvider(v raftfsm.View, d *manifest.IdentityProvider) (p plan[manifest.IdentityProvider], err error) {
	next := d.Record()
	if d.Spec.ClientSecret.Given() || d.Spec.PrivateKey.Given() {
		next.SecretGeneration = 1
	}
	if d.Spec.Provisioning.Token.Given() {
		next.ProvisioningHash = []byte("given")
	}
	command := &raftfsm.PutIdentityProvider{Provider: next} // only for a draft: it has no secrets
	command.Provider.SecretGeneration = 0
	p, err = planned(v, manifest.IdentityProviderOf(&next), command)
	p.warnings = d.Warnings()
	return p, err
}

// planProvider prepares the write of an identity provider. It encrypts new secrets, keeps the stored ones where the document has {set:
// true}, and detects whether anything changes.
func (a *API) planProvider(ctx context.Context, v raftfsm.View, d *manifest.IdentityProvider) (plan[manifest.IdentityProvider], error) {
	if d.Spec.MachineTokensWithoutAudience && !v.Has(raftfsm.FeatureTokensWithoutAudience) {
		return plan[manifest.IdentityProvider]{}, needsUpgrade(raftfsm.FeatureTokensWithoutAudience, "machineTokensWithoutAudience")
	}
	next := d.Record()
	if next.Admins.HasWorkloads() && !v.Has(raftfsm.FeatureWorkloadAdmins) {
		return plan[manifest.IdentityProvider]{}, needsUpgrade(raftfsm.FeatureWorkloadAdmins, "a workload: entry in spec.admins")
	}
	if may := route.Security; !may.Permits(route.Caller(ctx).Role) {
		return previewProvider(v, d)
	}
	old, exists := v.IdentityProvider(next.Name)
	p := plan[manifest.IdentityProvider]{}
	command := &raftfsm.PutIdentityProvider{Time: a.Now(), Expect: &p.current}
	if d.Spec.ClientSecret.Given() || d.Spec.PrivateKey.Given() {
		var err error
		command.Secret, p.secretChanged, err = a.sealProviderSecret(v, d, &next, old)
		if err != nil {
			return plan[manifest.IdentityProvider]{}, err
		}
	}
	if problems := CheckIssuer(v, d); len(problems) > 0 {
		return plan[manifest.IdentityProvider]{}, problems
	}
	if err := setProvisioningHash(d, &next, old); err != nil {
		return plan[manifest.IdentityProvider]{}, err
	}
	p.secretChanged = p.secretChanged || (exists && !bytes.Equal(old.ProvisioningHash, next.ProvisioningHash))
	leavers := identity.LeaverWarnings(v, &next)
	p.result = manifest.IdentityProviderOf(&next)
	p.warnings = slices.Concat(leavers, d.Warnings())
	// If the document is right, one user whom SCIM has not sent yet, or who has not signed in yet, must not fail its pipeline.
	if next.Provisions() || next.LogoutEndsUser || next.RequestsOfflineAccess() || next.MayDefaultToOfflineAccess() {
		p.notes = leavers
	}
	if exists {
		p.current = old.ModifyIndex
		before := *old
		before.Meta = raftfsm.Meta{}
		equal, err := equalDocuments(manifest.IdentityProviderOf(&before), p.result)
		if err != nil || (equal && !p.secretChanged) {
			p.result = manifest.IdentityProviderOf(old)
			return p, err
		}
	}
	warnings, err := checkProvisionedAdmins(v, old, &next)
	if err != nil {
		return p, err
	}
	ofDormant, err := checkDormantAdmins(v, &next)
	if err != nil {
		return p, err
	}
	p.warnings = slices.Concat(p.warnings, warnings, ofDormant)
	isReturn := exists && slices.Contains(old.FormerIssuers, next.Issuer) && old.UserClaim == next.UserClaim
	command.KeepAccounts = isReturn && route.Caller(ctx).Role == wire.RoleOwner // an owner has vouched that both issuers have the same people
	next.NamedClients = NamesClients(&next, old)
	command.Provider = next
	p.command = command
	return p, nil
}

// CheckIssuer reports if another identity provider in v has the issuer of d.
func CheckIssuer(v raftfsm.View, d *manifest.IdentityProvider) manifest.Problems {
	for other := range v.IdentityProviders() {
		if other.Issuer == d.Spec.Issuer && other.Name != d.Metadata.Name {
			text := fmt.Sprintf("is already the issuer of identity provider %s: an issuer can be declared only once", other.Name)
			return manifest.Problems{{Pointer: "/spec/issuer", Message: text}}
		}
	}
	return nil
}

// NamesClients reports whether agents must list this provider's clients with the provider's name as a prefix (IDP#VALUE). That is required
// with a custom agent claim, since another provider could issue the same value. Providers that predate the rule keep accepting entries
// without the prefix.
func NamesClients(next, old *raftfsm.IdentityProvider) bool {
	if slices.Contains([]string{"", "azp", "client_id", "cid", "appid"}, next.AgentClaim) {
		return false
	}
	return old == nil || old.NamedClients || old.AgentClaim != next.AgentClaim || old.Issuer != next.Issuer
}

// setProvisioningHash stores the SHA-256 of the SCIM token in next. A fast hash suffices because the token is as long as a key.
func setProvisioningHash(d *manifest.IdentityProvider, next, old *raftfsm.IdentityProvider) error {
	token := d.Spec.Provisioning.Token
	switch {
	case !token.Given():
		return nil
	case !token.Value().Empty():
		hash := sha256.Sum256(token.Value().Expose())
		next.ProvisioningHash = hash[:]
		return nil
	case old == nil || !old.Provisions():
		return secretNeeded("/spec/provisioning/token", "none is stored")
	}
	next.ProvisioningHash = old.ProvisioningHash
	return nil
}

// sealProviderSecret sets next.SecretGeneration. If the client secret or private key is new, it also returns it sealed.
func (a *API) sealProviderSecret(
	v raftfsm.View, d *manifest.IdentityProvider, next, old *raftfsm.IdentityProvider,
) (sealed []byte, changed bool, err error) {
	pointer := "/spec/clientSecret"
	secret := d.Spec.ClientSecret.Value()
	id := raftfsm.IdentityProviderSecret(next.Name)
	if next.ClientKey != nil {
		pointer, secret = "/spec/privateKey", d.Spec.PrivateKey.Value()
	}
	generation := uint64(0)
	if old != nil {
		generation = old.SecretGeneration
	}
	if secret.Empty() {
		switch {
		case generation == 0, (old.ClientKey == nil) != (next.ClientKey == nil): // a key must never be sent as a secret
			return nil, false, secretNeeded(pointer, "none is stored")
		case old.Issuer != next.Issuer:
			return nil, false, secretNeeded(pointer, "issuer has changed, and the stored secret is for another identity provider")
		case old.ClientID != next.ClientID:
			return nil, false, secretNeeded(pointer, "clientID has changed, and the stored secret is for another client")
		}
		next.SecretGeneration = generation
		return nil, false, nil
	}
	if stored, ok := v.Secret(id); ok && generation != 0 {
		kept, err := a.Control.Open(stored.Sealed, controlBinding(id, stored.Generation))
		if err != nil {
			return nil, false, fmt.Errorf("open the client secret of identity provider %s: %w", next.Name, err)
		}
		if kept.Equal(secret) {
			next.SecretGeneration = generation
			return nil, false, nil
		}
	}
	next.SecretGeneration = generation + 1
	sealed, err = a.Control.Seal(secret, controlBinding(id, next.SecretGeneration))
	return sealed, true, err
}

func controlBinding(id string, generation uint64) crypto.Binding {
	return crypto.Binding{Kind: raftfsm.SecretKind, ID: id, Generation: generation}
}
