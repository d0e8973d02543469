package credential

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sealing implements refresh.Sealer, and seals the package's other secrets.
type sealing struct {
	store Store
	keys  Keys
}

func secretBinding(id string, generation uint64) crypto.Binding {
	return crypto.Binding{Kind: raftfsm.SecretKind, ID: id, Generation: generation}
}

func (s sealing) open(secret *raftfsm.Secret) (crypto.Secret, error) {
	return s.keys.Named(raftfsm.KeyringControl).Open(secret.Sealed, secretBinding(secret.ID, secret.Generation))
}

func (s sealing) seal(id string, generation uint64, secret crypto.Secret) ([]byte, error) {
	return s.keys.Named(raftfsm.KeyringControl).Seal(secret, secretBinding(id, generation))
}

// OpenRefreshToken implements refresh.Sealer.
func (s sealing) OpenRefreshToken(secret *raftfsm.Secret) (crypto.Secret, error) {
	return s.open(secret)
}

// Seal implements refresh.Sealer.
func (s sealing) Seal(c *raftfsm.Credential, generation uint64, access, refreshToken crypto.Secret) (raftfsm.Renewed, error) {
	out := raftfsm.Renewed{Generation: generation}
	err := s.sealAccess(c, &out, access)
	if err != nil {
		return raftfsm.Renewed{}, fmt.Errorf("seal the access token: %w", err)
	}
	out.Repeatable = !refreshToken.Empty() && credentialProfile(s.store.Read(), c).Reuse.Repeatable()
	if refreshToken.Empty() && c.RevocationURL != "" && !c.IsIdentity() {
		out.AccessToken, err = s.seal(raftfsm.RefreshSecret(c.ID, generation), generation, access)
		if err != nil {
			return raftfsm.Renewed{}, fmt.Errorf("seal the access token for its revocation: %w", err)
		}
	}
	if refreshToken.Empty() {
		return out, nil
	}
	out.RefreshToken, err = s.seal(raftfsm.RefreshSecret(c.ID, generation), generation, refreshToken)
	if err != nil {
		return raftfsm.Renewed{}, fmt.Errorf("seal the refresh token: %w", err)
	}
	out.RefreshHash = refresh.Hash(refreshToken)
	return out, nil
}

func (s sealing) sealAccess(c *raftfsm.Credential, out *raftfsm.Renewed, access crypto.Secret) (err error) {
	if c.IsIdentity() {
		out.Identity, err = s.seal(raftfsm.IdentitySecret(c.ID, out.Generation), out.Generation, access)
		return err
	}
	u, ok := s.store.Read().Upstream(c.Upstream)
	if !ok {
		return fmt.Errorf("server %s no longer exists", c.Upstream)
	}
	out.Sealed, err = s.keys.SealFor(u.Regions, access, crypto.CredentialBinding(c.ID, out.Generation))
	return err
}

// SealAgain implements refresh.Sealer.
func (s sealing) SealAgain(c *raftfsm.Credential, r raftfsm.Renewed) (raftfsm.Renewed, error) {
	access, refreshToken, err := s.reveal(c.ID, r)
	if err != nil {
		return raftfsm.Renewed{}, err
	}
	again, err := s.Seal(c, c.Generation+1, access, refreshToken)
	if err != nil {
		return raftfsm.Renewed{}, err
	}
	again.Scope = r.Scope
	again.ExpireTime = r.ExpireTime
	again.RefreshTime = r.RefreshTime
	again.RenewalWindow = r.RenewalWindow
	return again, nil
}

// reveal decrypts the access and refresh tokens in r.
func (s sealing) reveal(credential string, r raftfsm.Renewed) (access, refreshToken crypto.Secret, err error) {
	if len(r.Identity) > 0 {
		access, err = s.open(&raftfsm.Secret{ID: raftfsm.IdentitySecret(credential, r.Generation), Generation: r.Generation, Sealed: r.Identity})
	} else {
		access, err = s.keys.OpenHere(r.Sealed, crypto.CredentialBinding(credential, r.Generation))
	}
	if err != nil {
		return access, refreshToken, fmt.Errorf("open the access token: %w", err)
	}
	refreshToken, err = s.refreshToken(credential, r.Generation, r.RefreshToken)
	return access, refreshToken, err
}

// refreshToken decrypts a stored refresh token, which may be empty. Every voting node can decrypt it, whereas access tokens are limited to
// the upstream's regions.
func (s sealing) refreshToken(credential string, generation uint64, sealed []byte) (crypto.Secret, error) {
	if len(sealed) == 0 {
		return crypto.Secret{}, nil
	}
	token, err := s.open(&raftfsm.Secret{ID: raftfsm.RefreshSecret(credential, generation), Generation: generation, Sealed: sealed})
	if err != nil {
		return token, fmt.Errorf("open the refresh token: %w", err)
	}
	return token, nil
}

// Key implements refresh.Sealer.
func (s sealing) Key() uint32 {
	if k, ok := s.store.Read().Keyring(raftfsm.KeyringControl); ok {
		return k.Primary
	}
	return 0
}
