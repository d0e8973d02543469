package credential

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Paths of the gateway's OAuth client, below the public URL.
//
// Each of the gateway's own clients gets its own subpath (see issuerPath), so that a response from one authorization server cannot pass as
// the response of another (mix-up attack, RFC 9700 section 4.4.2). Clients that an operator registers use PathCallback itself.
const (
	PathCallback       = "/callback"
	PathClientMetadata = "/oauth/client"
)

// issuerPath returns the subpath below PathCallback and PathClientMetadata for an issuer, or for a registrar's key.
func issuerPath(issuer string) string {
	sum := sha256.Sum256([]byte(issuer))
	return "/" + hex.EncodeToString(sum[:issuerPathBytes])
}

const issuerPathBytes = 16

// pathLegacyMetadata is the path of the client metadata document whose URL earlier versions used as the OAuth client id at every
// authorization server, with PathCallback as the redirect URI.
const pathLegacyMetadata = "/oauth/client.json"

// documentURL matches the gateway's metadata documents. Its groups are the public URL, and the subpath if the document has one.
var documentURL = regexp.MustCompile(`^(https?://.+)` + PathClientMetadata + `(?:(/[0-9a-f]{32})|\.json)$`)

// DocumentBase returns the public URL, current or earlier, under which a client id is one of the gateway's metadata documents. It returns
// "" for any other client.
func DocumentBase(clientID string) string {
	if m := documentURL.FindStringSubmatch(clientID); m != nil {
		return m[1]
	}
	return ""
}

// redirectURI returns the redirect URI of one of the gateway's clients at an issuer.
func redirectURI(view raftfsm.View, base string, u *raftfsm.Upstream, issuer, clientID string) string {
	if clientID == u.ClientID {
		return base + PathCallback
	}
	if m := documentURL.FindStringSubmatch(clientID); m != nil {
		return m[1] + PathCallback + m[2]
	}
	if r, ok := view.RegistrationOf(issuer, clientID); ok {
		return r.RedirectURI
	}
	return base + PathCallback + issuerPath(issuer)
}

// clientName is the name on the consent pages of authorization servers.
const clientName = "Sallyport"

// ErrClientUnknown means that a credential's OAuth client is no longer configured or registered.
var ErrClientUnknown = errors.New("the gateway no longer has the OAuth client that these tokens were issued to: connect again")

// ErrNoPublicURL means that the Cluster resource has no spec.publicURL.
var ErrNoPublicURL = errors.New(
	"this gateway does not know its public address: an operator has to apply `kind: Cluster` with spec.publicURL",
)

// publicURL returns the base of redirect URIs and client metadata URLs.
func publicURL(view raftfsm.View) (string, error) {
	s, ok := view.Settings()
	if !ok || s.PublicURL == "" {
		return "", ErrNoPublicURL
	}
	return s.PublicURL, nil
}

// clientAuth returns the credentials of one of the gateway's clients at an issuer. The client is configured in the upstream, described by
// the metadata document, or dynamically registered.
func (m *Manager) clientAuth(view raftfsm.View, u *raftfsm.Upstream, issuer, clientID string) (tokenclient.ClientAuth, error) {
	if u.HasClient(issuer, clientID) {
		return m.configuredClient(u, issuer)
	}
	if DocumentBase(clientID) != "" {
		return tokenclient.ClientAuth{Method: raftfsm.ClientAuthNone, ClientID: clientID}, nil
	}
	r, ok := view.RegistrationOf(issuer, clientID)
	if !ok {
		return tokenclient.ClientAuth{}, ErrClientUnknown
	}
	auth := tokenclient.ClientAuth{Method: r.ClientAuth, ClientID: clientID, Audience: issuer}
	if r.SecretGeneration == 0 {
		return auth, nil
	}
	sealed, ok := view.Secret(raftfsm.RegistrationSecret(r.Issuer))
	if !ok {
		return tokenclient.ClientAuth{}, ErrClientUnknown
	}
	var err error
	auth.Secret, err = m.sealing.open(sealed)
	if err != nil {
		return tokenclient.ClientAuth{}, fmt.Errorf("open the client secret: %w", err)
	}
	return auth, nil
}

func (m *Manager) configuredClient(u *raftfsm.Upstream, issuer string) (tokenclient.ClientAuth, error) {
	if err := checkWithdrawn(u); err != nil {
		return tokenclient.ClientAuth{}, err
	}
	auth := tokenclient.ClientAuth{
		Method: u.ClientAuth, ClientID: u.ClientID, KeyID: u.KeyID, Certificate: u.Certificate, Algorithm: u.PrivateKeyAlg, Audience: issuer,
	}
	if u.AuthorizeURL != "" { // there is no metadata to look up
		auth.Method = cmp.Or(auth.Method, profileOf(u, issuer, u.TokenURL).SecretAuth(nil))
		auth.Audience = u.Issuer
	}
	auth.IsAudienceConfigured = u.AssertionAudience != ""
	if u.AssertionAudience == "endpoint" {
		auth.Audience = ""
	}
	if len(u.ClientSecret) == 0 {
		auth.Method = raftfsm.ClientAuthNone
		return auth, nil
	}
	var err error
	auth.Secret, err = m.keys.Named(raftfsm.KeyringControl).Open(u.ClientSecret, crypto.ClientSecretBinding(u.Name, u.SecretGeneration))
	if err != nil {
		return tokenclient.ClientAuth{}, fmt.Errorf("open the client secret: %w", err)
	}
	return auth, nil
}

// ClientMetadata returns the Client ID Metadata Document that the gateway serves at a name below PathClientMetadata.
func (m *Manager) ClientMetadata(name string) ([]byte, error) {
	if name == "" { // the request is for the document at pathLegacyMetadata, which names no issuer
		base, err := publicURL(m.store.Read())
		if err != nil {
			return nil, err
		}
		return discovery.ClientMetadataDocument(base+pathLegacyMetadata, metadataOf(base, ""))
	}
	if raw, err := hex.DecodeString(name); err != nil || len(raw) != issuerPathBytes || name != strings.ToLower(name) {
		return nil, errors.New("there is no client metadata document at this URL")
	}
	base, err := publicURL(m.store.Read())
	if err != nil {
		return nil, err
	}
	return discovery.ClientMetadataDocument(base+PathClientMetadata+"/"+name, metadataOf(base, "/"+name))
}

func metadataOf(base, place string) discovery.ClientMetadata {
	return discovery.ClientMetadata{
		ClientName: clientName, ClientURI: base, RedirectURIs: []string{base + PathCallback + place},
		GrantTypes: []string{"authorization_code", "refresh_token"}, ResponseTypes: []string{"code"}, TokenEndpointAuthMethod: discovery.AuthNone,
	}
}
