package discovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
)

// ClientMetadataDocument encodes the Client ID Metadata Document (draft-ietf-oauth-client-id-metadata-document) that the gateway serves at
// the URL clientID. That must be a normalized https URL with a path. Such a client has no shared secret, so its authentication method must
// be none, or private_key_jwt with a jwks_uri.
func ClientMetadataDocument(clientID string, metadata ClientMetadata) ([]byte, error) {
	if err := checkDocumentURL(clientID); err != nil {
		return nil, fmt.Errorf("write the client metadata document: the URL %w", err)
	}
	switch {
	case metadata.ClientName == "":
		return nil, errors.New("write the client metadata document: client_name is missing")
	case len(metadata.RedirectURIs) == 0:
		return nil, errors.New("write the client metadata document: redirect_uris is missing")
	case metadata.TokenEndpointAuthMethod == AuthPrivateKeyJWT:
		if _, err := checkURL(metadata.JWKSURI, false); err != nil {
			return nil, fmt.Errorf("write the client metadata document: jwks_uri %w", err)
		}
	case metadata.TokenEndpointAuthMethod != AuthNone:
		return nil, fmt.Errorf("write the client metadata document: the authentication method %s is neither %s nor %s",
			quote(metadata.TokenEndpointAuthMethod), AuthNone, AuthPrivateKeyJWT)
	}
	return jsonv2.Marshal(struct {
		ClientID string `json:"client_id"`
		ClientMetadata
	}{clientID, metadata})
}

// checkDocumentURL checks that a client id is a valid metadata document URL (draft-ietf-oauth-client-id-metadata-document section 3).
func checkDocumentURL(clientID string) error {
	u, err := checkURL(clientID, false)
	if err != nil {
		return err
	}
	if strings.Contains(clientID, "?") {
		return errors.New("has a query")
	}
	if path := u.EscapedPath(); path == "" || path == "/" {
		return errors.New("has no path")
	}
	if segments := strings.Split(u.Path, "/"); slices.Contains(segments, ".") || slices.Contains(segments, "..") {
		return errors.New("has dots as a path segment")
	}
	return nil
}
