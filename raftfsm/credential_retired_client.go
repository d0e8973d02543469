package raftfsm

import (
	"bytes"
	"fmt"
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// TokenClient identifies the OAuth client to which a stored token was issued, and the endpoint at which that client revokes it.
type TokenClient struct {
	Upstream      string `cbor:"1,keyasint"` // an upstream's name, or IdentityUpstream
	Issuer        string `cbor:"2,keyasint,omitempty"`
	ClientID      string `cbor:"3,keyasint,omitempty"`
	RevocationURL string `cbor:"4,keyasint"`
}

func (c TokenClient) id() string {
	return fmt.Sprintf("%q %q %q %q", c.Upstream, c.Issuer, c.ClientID, c.RevocationURL)
}

func (r *Credential) tokenClient() TokenClient {
	return TokenClient{r.Upstream, r.Issuer, r.ClientID, r.RevocationURL}
}

func (d *PendingTokenRevocation) tokenClient() TokenClient {
	return TokenClient{d.Upstream, d.Issuer, d.ClientID, d.RevocationURL}
}

// RetiredClient is an OAuth client that the configuration no longer has. It is kept only to revoke its remaining tokens, for which RFC 7009
// requires the client's authentication. The record is deleted when the configuration has the client again.
type RetiredClient struct {
	Client TokenClient `cbor:"1,keyasint"`
	// Either Upstream or Provider is set. It has only the fields that say how to reach the authorization server and authenticate there.
	Upstream *Upstream         `cbor:"2,keyasint,omitempty"`
	Provider *IdentityProvider `cbor:"3,keyasint,omitempty"`
	// Secret is the sealed client secret or private key. It keeps its original binding, so that a command can retire it without a key.
	Secret []byte `cbor:"4,keyasint,omitempty"`
}

func (r *RetiredClient) id() string { return r.Client.id() }

// RetiredClientFor returns the retired client that must revoke a token. Without one, the current configuration applies.
func (v View) RetiredClientFor(d *PendingTokenRevocation) (*RetiredClient, bool) {
	return store.Get(v.db, tableRetiredClients, d.tokenClient().id())
}

// CountRetiredSecrets counts the retired clients of an upstream, or of an IdentityUpstream, that have a secret.
func (v View) CountRetiredSecrets(upstream string) (n int) {
	for r := range store.All(v.db, tableRetiredClients) {
		if r.Client.Upstream == upstream && len(r.Secret) > 0 {
			n++
		}
	}
	return n
}

// clientsInUse yields the client of each token at an upstream that has yet to be revoked. It repeats clients.
func (v View) clientsInUse(upstream string) iter.Seq[TokenClient] {
	return func(yield func(TokenClient) bool) {
		for d := range store.WithPrefix(v.db, tablePendingTokenRevocations, "refresh/"+CredentialID(upstream, "")) {
			if d.Upstream == upstream && !yield(d.tokenClient()) {
				return
			}
		}
		for c := range v.CredentialsAt(upstream) {
			if c.hasRevocableToken() && !yield(c.tokenClient()) {
				return
			}
		}
	}
}

func (r *RetiredClient) isNeeded(v View) bool {
	for client := range v.clientsInUse(r.Client.Upstream) {
		if client == r.Client {
			return true
		}
	}
	return false
}

// isConfigured reports whether the configuration has the client, whose secret may then be newer than the retired one.
func (r *RetiredClient) isConfigured(v View) bool {
	if old := r.Provider; old != nil {
		p, ok := v.IdentityProvider(old.Name)
		return ok && p.Issuer == old.Issuer && p.ClientID == old.ClientID
	}
	old := r.Upstream
	u, ok := v.Upstream(r.Client.Upstream)
	if !ok || old == nil {
		return false
	}
	hasSameServer := u.ConfiguredServer() == old.ConfiguredServer() && (u.ConfiguredServer() != "" || Origin(u.URL) == Origin(old.URL))
	lacksSecret := len(u.ClientSecret) == 0 && len(r.Secret) > 0
	return hasSameServer && u.ClientID == old.ClientID && bytes.Equal(u.CACert, old.CACert) && !lacksSecret
}

// retireUpstreamClients retires the clients of an upstream's tokens, before the upstream is replaced or removed. u may be nil.
func retireUpstreamClients(tx *txn, u *Upstream) {
	if u == nil {
		return
	}
	address, _, _ := strings.Cut(u.URL, "?")
	settings := &Upstream{
		Meta: u.Meta, Name: u.Name, URL: address, Grant: u.Grant, CACert: u.CACert, PlainHeaders: u.PlainHeaders,
		Issuer: u.Issuer, AuthorizeURL: u.AuthorizeURL, TokenURL: u.TokenURL,
		ClientID: u.ClientID, ClientAuth: u.ClientAuth, SecretGeneration: u.SecretGeneration,
		KeyID: u.KeyID, PrivateKeyAlg: u.PrivateKeyAlg, Certificate: u.Certificate, AssertionAudience: u.AssertionAudience,
	}
	for _, client := range clientsToRetire(tx, u.Name) {
		retired := &RetiredClient{Client: client, Upstream: settings}
		if u.HasClient(client.Issuer, client.ClientID) && !u.SecretWithdrawn() {
			retired.Secret = u.ClientSecret
		}
		put(tx, tableRetiredClients, retired)
	}
}

// retireProviderClient retires the client that an identity provider has in before, unless next has it too. next is nil for a removal.
func retireProviderClient(tx *txn, before View, name string, next *IdentityProvider) {
	p, ok := before.IdentityProvider(name)
	if !ok || (next != nil && next.Issuer == p.Issuer && next.ClientID == p.ClientID) {
		return
	}
	settings := &IdentityProvider{
		Meta: p.Meta, Name: p.Name, Issuer: p.Issuer, CACert: p.CACert,
		ClientID: p.ClientID, ClientAuth: p.ClientAuth, ClientKey: p.ClientKey, SecretGeneration: p.SecretGeneration,
	}
	var secret []byte
	if s, ok := before.Secret(IdentityProviderSecret(name)); ok {
		secret = s.Sealed
	}
	for _, client := range clientsToRetire(tx, IdentityUpstream(name)) {
		if client.Issuer == p.Issuer && client.ClientID == p.ClientID {
			put(tx, tableRetiredClients, &RetiredClient{Client: client, Provider: settings, Secret: secret})
		}
	}
}

// clientsToRetire lists the clients in use at an upstream, except those that an earlier change has retired with their own settings.
func clientsToRetire(tx *txn, upstream string) (clients []TokenClient) {
	if !tx.view().Has(FeatureRetiredClients) {
		return nil
	}
	seen := map[TokenClient]bool{}
	for client := range tx.view().clientsInUse(upstream) {
		if seen[client] {
			continue
		}
		seen[client] = true
		if _, isRetired := store.Get(tx.db, tableRetiredClients, client.id()); !isRetired {
			clients = append(clients, client)
		}
	}
	return clients
}

// reinstateClients deletes the retired clients that the configuration has again.
func reinstateClients(tx *txn) {
	removeAll(tx, tableRetiredClients, func(r *RetiredClient) bool { return r.isConfigured(tx.view()) })
}

// reinstateClientOf deletes the retired client of a newly connected account, which proves that the configuration reaches that client.
func reinstateClientOf(tx *txn, c *Credential) {
	if r, ok := store.Get(tx.db, tableRetiredClients, c.tokenClient().id()); ok {
		remove(tx, tableRetiredClients, r)
	}
}

func purgeRetiredClients(tx *txn) int {
	return removeAll(tx, tableRetiredClients, func(r *RetiredClient) bool { return !r.isNeeded(tx.view()) })
}

// SealedSecret returns Secret with its binding.
func (r *RetiredClient) SealedSecret() SealedValue {
	value := SealedValue{Place: SealedRetiredSecret, Keyring: KeyringControl, Sealed: r.Secret}
	if u := r.Upstream; u != nil {
		value.Binding = u.secretBinding()
		value.ModifyIndex = u.ModifyIndex
	} else if p := r.Provider; p != nil {
		value.Binding = Binding{SecretKind, IdentityProviderSecret(p.Name), p.SecretGeneration}
		value.ModifyIndex = p.CreateIndex
	}
	return value
}

func retiredSecrets(v View, yield func(SealedValue) bool) bool {
	for r := range store.All(v.db, tableRetiredClients) {
		value := r.SealedSecret()
		value.Slot = r.id()
		if len(value.Sealed) > 0 && !yield(value) {
			return false
		}
	}
	return true
}

func (c *Reseal) retiredSecret(tx *txn) error {
	old, ok := store.Get(tx.db, tableRetiredClients, c.Slot)
	if !ok {
		return ErrNotFound
	}
	next := *old
	if err := c.replace(tx, KeyringControl, &next.Secret); err != nil {
		return err
	}
	put(tx, tableRetiredClients, &next)
	return nil
}

// retiredClients keeps those of both states, and retires the clients that the restore replaces or removes. It must follow the steps for
// credentials.
func (m *merge) retiredClients() error {
	putAll(m.tx, tableRetiredClients, store.All(m.current.db, tableRetiredClients))
	for u := range m.current.Upstreams() {
		retireUpstreamClients(m.tx, u)
	}
	for p := range m.current.IdentityProviders() {
		retireProviderClient(m.tx, m.current, p.Name, nil)
	}
	for r := range store.All(m.archive.db, tableRetiredClients) {
		kept, isKept := store.Get(m.tx.db, tableRetiredClients, r.id())
		if (isKept && len(kept.Secret) > 0) || !r.isNeeded(m.tx.view()) {
			continue
		}
		next := *r
		if len(r.Secret) > 0 {
			secret, err := m.resealValue(r.SealedSecret())
			if err != nil {
				return err
			}
			next.Secret = secret
		}
		put(m.tx, tableRetiredClients, &next)
	}
	reinstateClients(m.tx)
	return nil
}
