package manifest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	vaultPathForm = "write it like kv/data/crm, without wildcards, dot segments or a slash at either end"
)

// VaultRef names a value in a KV engine of Vault or OpenBao.
type VaultRef struct {
	// Path is the secret's path as `vault kv get` takes it, such as kv/crm, or its HTTP API path, such as kv/data/crm.
	Path string `json:"path"`
	Key  string `json:"key"`
}

// Ref returns the secret's location in Vault, or nil if the secret is not a Vault reference.
func (s Secret) Ref() *VaultRef {
	if s.from == nil {
		return nil
	}
	return s.from.Vault
}

// Fill sets the value that was read from Vault, and keeps the reference.
func (s *Secret) Fill(value crypto.Secret) { s.text = value }

// Place is the part of a request in which the gateway sends a key.
type Place string

// The places of keys.
const (
	PlaceHeader Place = "header"
	PlaceQuery  Place = "query"
	PlacePath   Place = "path"
)

// SecretField is a field of an Upstream document that can hold a secret.
type SecretField struct {
	// Name is raftfsm.SecretRef.Field. Unlike Pointer it does not change when a list is reordered.
	Name    string
	Pointer string
	Secret  *Secret
	// Place is empty unless the field holds a key, which is a secret that is sent with each request.
	Place Place
	// SentAs is the name of a key's header, parameter or placeholder.
	SentAs string

	// list is the field of spec.credential in which the key is an item, if any.
	list string
}

// SecretFields returns all of the upstream's secret fields, including the empty ones.
func (u *Upstream) SecretFields() []SecretField {
	const at = "/spec/credential/"
	c := &u.Spec.Credential
	header := SecretField{Name: "header", Pointer: at + "header/value", Secret: &c.Header.Value}
	if c.Header.Name != "" {
		header.Place = PlaceHeader
		header.SentAs = c.Header.Name
	}
	fields := []SecretField{
		{Name: "clientSecret", Pointer: at + "clientSecret", Secret: &c.ClientSecret},
		{Name: "privateKey", Pointer: at + "privateKey", Secret: &c.PrivateKey},
		header,
		{Name: "clientKey", Pointer: "/spec/clientKey", Secret: &u.Spec.ClientKey},
	}
	addKeys := func(list string, place Place, keys []StaticHeader) {
		for i, key := range keys {
			name := key.Name
			if place == PlaceHeader {
				name = http.CanonicalHeaderKey(name)
			}
			fields = append(fields, SecretField{
				Name: list + "/" + name, Pointer: fmt.Sprintf("%s%s/%d/value", at, list, i), Secret: &keys[i].Value,
				Place: place, SentAs: name, list: list,
			})
		}
	}
	addKeys("headers", PlaceHeader, c.Headers)
	addKeys("query", PlaceQuery, c.Query)
	addKeys("path", PlacePath, c.Path)
	return fields
}

// In returns the Vault reference in refs that belongs to this field, or nil if there is none.
func (f SecretField) In(refs []raftfsm.SecretRef) *raftfsm.SecretRef {
	if i := slices.IndexFunc(refs, func(r raftfsm.SecretRef) bool { return r.Field == f.Name }); i >= 0 {
		return &refs[i]
	}
	return nil
}

func (u *Upstream) secretRefs() (refs []raftfsm.SecretRef) {
	for _, f := range u.SecretFields() {
		if ref := f.Secret.Ref(); ref != nil {
			refs = append(refs, raftfsm.SecretRef{Field: f.Name, Path: ref.Path, Key: ref.Key})
		}
	}
	return refs
}

func (u *Upstream) showSecretRefs(refs []raftfsm.SecretRef) {
	for _, f := range u.SecretFields() {
		if ref := f.In(refs); ref != nil {
			*f.Secret = Secret{from: &Source{Vault: &VaultRef{Path: ref.Path, Key: ref.Key}}}
		}
	}
}

// problem explains why the source is invalid, or returns "" if it is valid.
func (s *Source) problem() string {
	switch {
	case s.Vault == nil && (s.Env == "") != (s.File == ""):
	case s.Vault == nil || s.Env != "" || s.File != "":
		return "valueFrom must have exactly one of env, file and vault"
	case !raftfsm.ValidVaultPath(s.Vault.Path):
		return "valueFrom.vault.path is not a Vault path: " + vaultPathForm
	case s.Vault.Key == "" || len(s.Vault.Key) > 256 || !printable(s.Vault.Key):
		return "valueFrom.vault.key must be 1 to 256 printable characters"
	}
	return ""
}

func (s *ClusterSpec) validateSecretPaths(p *Problems) {
	for _, upstream := range slices.Sorted(maps.Keys(s.SecretPaths)) {
		at, paths := "/spec/secretPaths/"+upstream, s.SecretPaths[upstream]
		if !upstreamName.MatchString(upstream) {
			p.add("/spec/secretPaths", "%q is not the name of a server: use server names as the keys", upstream)
		}
		if len(paths) == 0 {
			p.add(at, "has no paths: list at least one")
		}
		for i, path := range paths {
			if !raftfsm.ValidVaultPath(path) {
				p.add(fmt.Sprintf("%s/%d", at, i), "%q is not a Vault path: %s", path, vaultPathForm)
			}
		}
	}
}
