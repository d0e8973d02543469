package authserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/jwks"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// clientDocument is a Client ID Metadata Document (draft-ietf-oauth-client-id-metadata-document), with the field names of RFC 7591.
type clientDocument struct {
	ID   string             `json:"client_id"`
	Name string             `json:"client_name"`
	URI  string             `json:"client_uri"`
	URIs []string           `json:"redirect_uris"`
	Auth raftfsm.ClientAuth `json:"token_endpoint_auth_method"`
	// Auths lists every method that the client supports, since one document serves all authorization servers (MCP SEP-3149).
	Auths   []raftfsm.ClientAuth `json:"token_endpoint_auth_methods_supported"`
	Keys    *jwks.Set            `json:"jwks"`
	KeysURI string               `json:"jwks_uri"`
	Secret  string               `json:"client_secret"`
}

// checkDocumentURL validates the URL of a client's metadata document or key set.
func checkDocumentURL(address string) error {
	u, err := url.Parse(address)
	isHTTPS := err == nil && u.Scheme == "https" && u.Hostname() != "" && u.User == nil
	if !isHTTPS || len(address) > maxRedirectBytes || strings.ContainsFunc(address, notInURI) || !isDocumentPath(u.Path) {
		return errors.New("not an https URL with a path")
	}
	return nil
}

// isDocumentPath reports whether a path is more than "/" and has no dot segments.
func isDocumentPath(path string) bool {
	return len(path) >= 2 && !slices.ContainsFunc(strings.Split(path, "/"), func(part string) bool { return part == "." || part == ".." })
}

// readDocument parses the metadata document that was fetched from the URL id.
func readDocument(id string, body []byte) (*client, error) {
	var d clientDocument
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, fmt.Errorf("read the metadata of client %s: %w", id, err)
	}
	methods := d.methods()
	switch {
	case d.ID != id:
		return nil, fmt.Errorf("read the metadata of client %s: client_id differs from the document's URL", id)
	case d.Secret != "" || len(methods) == 0:
		return nil, fmt.Errorf("read the metadata of client %s: a client with a public document cannot have a shared secret: "+
			"use private_key_jwt with jwks or jwks_uri, or none", id)
	}
	return &client{id: id, name: displayName(d.Name), uri: d.URI, redirects: d.URIs, auth: methods, keys: d.Keys, keysURI: d.KeysURI}, nil
}

// methods returns the authentication methods that the client may use. If its preferred method is supported, only that is allowed, so that
// an impostor cannot skip the key. Otherwise any supported method that it lists is allowed.
func (d *clientDocument) methods() []raftfsm.ClientAuth {
	hasKeys := (d.Keys != nil && len(d.Keys.Keys) > 0) || d.KeysURI != ""
	unusable := func(m raftfsm.ClientAuth) bool {
		return m != raftfsm.ClientAuthNone && (m != raftfsm.PrivateKeyJWT || !hasKeys)
	}
	switch {
	case !unusable(d.Auth):
		return []raftfsm.ClientAuth{d.Auth}
	case len(d.Auths) > 0:
		return slices.DeleteFunc(d.Auths, unusable)
	case d.Auth != "":
		return nil
	case hasKeys:
		return []raftfsm.ClientAuth{raftfsm.PrivateKeyJWT}
	}
	return []raftfsm.ClientAuth{raftfsm.ClientAuthNone}
}
