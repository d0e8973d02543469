package resources

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A revocation destroys the stored value of a shared credential, but a pipeline still has it, and applies it routinely. So the gateway
// remembers what was revoked. It refuses that value to a team, and a revoked key also to any other pipeline. An operator may still set it
// by hand.

// fingerprint holds the SHA-256 digests of the values of one credential, such as its headers. It is stored sealed, because a value may be
// guessable.
type fingerprint [][]byte

// maxFingerprints is how many revocations of one credential are remembered.
const maxFingerprints = 32

func (f fingerprint) isWithin(other fingerprint) bool {
	return !slices.ContainsFunc(f, func(digest []byte) bool {
		return !slices.ContainsFunc(other, func(have []byte) bool { return slices.Equal(have, digest) })
	})
}

func sharedCredentialIDs(upstream string) (ids []string) {
	for _, subject := range []string{raftfsm.SubjectGateway, raftfsm.SubjectURL, raftfsm.SubjectHeaders, raftfsm.SubjectTLS} {
		ids = append(ids, raftfsm.CredentialID(upstream, subject))
	}
	return ids
}

// fingerprintOf describes the secrets from which a shared credential is made. It is empty if there are none, or the credential is revoked.
func (a *API) fingerprintOf(v raftfsm.View, id string) (f fingerprint, err error) {
	name, subject, _ := strings.Cut(id, ":")
	u, exists := v.Upstream(name)
	c, isStored := v.Credential(id)
	var values []string
	switch {
	case !exists, isStored && c.State == raftfsm.CredentialRevoked:
	case subject == raftfsm.SubjectGateway && len(u.ClientSecret) > 0:
		secret, err := a.Control.Open(u.ClientSecret, crypto.ClientSecretBinding(u.Name, u.SecretGeneration))
		if err != nil {
			return nil, fmt.Errorf("open the client secret of server %s: %w", u.Name, err)
		}
		values = []string{secret.ExposeString()}
	case isStored && c.Grant == raftfsm.GrantStatic && c.State == raftfsm.CredentialActive:
		parts, err := a.open(c)
		if err != nil {
			return nil, err
		}
		values = slices.Collect(parts.Secrets())
	}
	for _, value := range values {
		if value != "" {
			digest := sha256.Sum256([]byte(value))
			f = append(f, digest[:])
		}
	}
	return f, nil
}

// fingerprintInUse describes all secrets of an upstream that are not revoked.
func (a *API) fingerprintInUse(v raftfsm.View, upstream string) (all fingerprint, err error) {
	for _, id := range sharedCredentialIDs(upstream) {
		f, err := a.fingerprintOf(v, id)
		if err != nil {
			return nil, err
		}
		all = append(all, f...)
	}
	return all, nil
}

func (a *API) openFingerprints(s *raftfsm.Secret) (all []fingerprint, err error) {
	text, err := a.Control.Open(s.Sealed, controlBinding(s.ID, s.Generation))
	if err == nil {
		err = json.Unmarshal(text.Expose(), &all)
	}
	if err != nil {
		return nil, fmt.Errorf("open the secret %s: %w", s.ID, err)
	}
	return all, nil
}

// revokedWithoutValues returns the ids of an upstream's revoked shared credentials whose values are not remembered: because an earlier
// version revoked them, for example, or the revocation was committed after a partition.
func revokedWithoutValues(v raftfsm.View, upstream string) []string {
	return slices.DeleteFunc(sharedCredentialIDs(upstream), func(id string) bool {
		c, ok := v.Credential(id)
		if !ok || c.State != raftfsm.CredentialRevoked {
			return true
		}
		s, ok := v.Secret(raftfsm.RevokedValuesSecret(id))
		return ok && s.ModifyIndex > c.RevokedIndex
	})
}

// RememberRevoked stores the fingerprint that a key, or any shared credential of a team, had in the state before its revocation.
func (a *API) RememberRevoked(ctx context.Context, before raftfsm.View, id string) error {
	was, ok := before.Credential(id)
	if !ok || !was.Shared() {
		return nil
	}
	if was.Grant != raftfsm.GrantStatic && manifest.Owner(before, manifest.KindUpstream, was.Upstream) == nil {
		return nil // a token was revoked, and applying the server again is how an operator requests a new one
	}
	v := a.Store.Read()
	if now, ok := v.Credential(id); !ok || now.UpstreamIndex != was.UpstreamIndex {
		return errors.New("the server changed during the revocation")
	}
	f, err := a.fingerprintOf(before, id)
	if err != nil {
		return err
	}
	isRepeated := was.State == raftfsm.CredentialRevoked && !slices.Contains(revokedWithoutValues(before, was.Upstream), id)
	if len(f) == 0 && !isRepeated {
		return nil
	}
	command := &raftfsm.PutRevokedValues{Credential: id, Generation: 1}
	var all []fingerprint
	if s, ok := v.Secret(raftfsm.RevokedValuesSecret(id)); ok {
		command.Generation = s.Generation + 1
		if all, err = a.openFingerprints(s); err != nil {
			return err
		}
	}
	if len(f) > 0 {
		all = append(all, f)
	}
	text, err := json.Marshal(all[max(0, len(all)-maxFingerprints):])
	if err != nil {
		return err
	}
	command.Sealed, err = a.Control.Seal(crypto.NewSecret(text), controlBinding(raftfsm.RevokedValuesSecret(id), command.Generation))
	if err != nil {
		return err
	}
	_, err = a.Store.Apply(ctx, command)
	return err
}

// refuseRevokedValues refuses a team's write of an upstream if it would put a revoked value into use, under any of the team's names.
func (a *API) refuseRevokedValues(before raftfsm.View, t *raftfsm.Team, c *raftfsm.PutUpstream) error {
	name := c.Upstream.Name
	draft := before.Draft()
	if err := draft.Apply(c); err != nil {
		return err
	}
	after := draft.Read()
	for _, id := range revokedWithoutValues(before, name) {
		if now, ok := after.Credential(id); !ok || now.State != raftfsm.CredentialRevoked {
			return huma.Error403Forbidden("credential " + id + " has been revoked, and the gateway cannot tell a new value from the " +
				"revoked one: have an operator apply the server")
		}
	}
	for id, s := range before.RevokedValues() {
		if upstream, _, _ := strings.Cut(id, ":"); !manifest.Owns(t, manifest.KindUpstream, upstream) {
			continue
		}
		if err := a.refuseReturnOf(id, s, name, before, after); err != nil {
			return err
		}
	}
	return nil
}

// refuseRevokedKeys refuses a write that is not made by hand if it would put a revoked key of the upstream back into use.
func (a *API) refuseRevokedKeys(before raftfsm.View, c *raftfsm.PutUpstream) error {
	for _, id := range sharedCredentialIDs(c.Upstream.Name) {
		s, ok := before.Secret(raftfsm.RevokedValuesSecret(id))
		if !ok {
			continue
		}
		draft := before.Draft()
		if err := draft.Apply(c); err != nil {
			return err
		}
		if now, ok := draft.Read().Credential(id); !ok || now.Grant != raftfsm.GrantStatic {
			continue
		}
		if err := a.refuseReturnOf(id, s, c.Upstream.Name, before, draft.Read()); err != nil {
			return err
		}
	}
	return nil
}

// refuseReturnOf refuses a change after which an upstream newly uses one of the values in s, which were revoked as the credential id.
func (a *API) refuseReturnOf(id string, s *raftfsm.Secret, upstream string, before, after raftfsm.View) error {
	revoked, err := a.openFingerprints(s)
	used, usedErr := a.fingerprintInUse(before, upstream)
	next, nextErr := a.fingerprintInUse(after, upstream)
	if err := errors.Join(err, usedErr, nextErr); err != nil {
		return err
	}
	if slices.ContainsFunc(revoked, func(f fingerprint) bool { return f.isWithin(next) && !f.isWithin(used) }) {
		return huma.Error403Forbidden("server " + upstream + " has the secret that was revoked as credential " + id +
			": replace the secret at its source, and apply the new one")
	}
	return nil
}
