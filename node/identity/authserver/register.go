package authserver

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// registrationRate and registrationBurst limit the registrations that must be stored at once: see storeRegistration.
	registrationRate  = rate.Limit(0.1)
	registrationBurst = 100
	// unusedRegistrationTTL is how long a stored registration is kept if the client redeems no code.
	unusedRegistrationTTL = 24 * time.Hour
	maxRedirectURIs       = 16
)

// registration is the body of a registration request (RFC 7591 section 2) and of its response (section 3.2.1).
type registration struct {
	RedirectURIs  []string           `json:"redirect_uris"`
	Auth          raftfsm.ClientAuth `json:"token_endpoint_auth_method"`
	GrantTypes    []string           `json:"grant_types"`
	ResponseTypes []string           `json:"response_types"`
	Name          string             `json:"client_name,omitempty"`
	URI           string             `json:"client_uri,omitempty"`
	Scope         string             `json:"scope,omitempty"`

	ID       string `json:"client_id,omitempty"`
	IssuedAt int64  `json:"client_id_issued_at,omitempty"`
	Secret   string `json:"client_secret,omitempty"`
	// SecretExpiresAt is always 0: the secret is valid as long as the registration.
	SecretExpiresAt *int64 `json:"client_secret_expires_at,omitempty"`
}

// register handles dynamic client registration (RFC 7591).
func (s *Server) register(w http.ResponseWriter, r *http.Request) {
	if !allowsRegistration(s.store.Read()) {
		http.Error(w, "dynamic client registration is disabled: use a client ID metadata document, "+
			"or ask an operator to set `registration: true` in the Cluster resource", http.StatusNotFound)
		return
	}
	asked, err := readRegistration(http.MaxBytesReader(w, r.Body, maxDocumentBytes))
	if err != nil {
		s.fail(w, r, err)
		return
	}
	if err := s.issueClientID(r.Context(), asked); err != nil {
		s.fail(w, r, err)
		return
	}
	writeJSON(w, http.StatusCreated, asked)
}

func allowsRegistration(view raftfsm.View) bool {
	settings, ok := view.Settings()
	return ok && settings.Registration
}

// readRegistration validates a registration request, and replaces unsupported values with those that the server grants.
func readRegistration(body io.Reader) (*registration, error) {
	var n registration
	if err := json.NewDecoder(body).Decode(&n); err != nil {
		return nil, refuse(invalidMetadata, "The request must be a JSON object with the metadata of the client (RFC 7591)").withCause(err)
	}
	if len(n.RedirectURIs) == 0 || len(n.RedirectURIs) > maxRedirectURIs {
		return nil, refuse(invalidRedirectURI, "Register 1 to 16 redirect_uris")
	}
	for _, uri := range n.RedirectURIs {
		if err := checkRedirectURI(uri); err != nil {
			return nil, refuse(invalidRedirectURI, "Each "+strings.TrimPrefix(err.Error(), "a ")).withCause(err)
		}
	}
	switch n.Auth {
	case "":
		n.Auth = raftfsm.ClientSecretBasic
	case raftfsm.ClientAuthNone, raftfsm.ClientSecretBasic, raftfsm.ClientSecretPost:
	default:
		return nil, refuse(invalidMetadata, "The token_endpoint_auth_method must be none, client_secret_basic or client_secret_post; "+
			"for private_key_jwt use a client ID metadata document")
	}
	if len(n.ResponseTypes) > 0 && !slices.Contains(n.ResponseTypes, "code") {
		return nil, refuse(invalidMetadata, "The response_types must include code, the only supported type")
	}
	return &registration{
		RedirectURIs: n.RedirectURIs, Auth: n.Auth, GrantTypes: []string{grantCode, grantRefresh}, ResponseTypes: []string{"code"},
		Name: displayName(n.Name),
		URI:  webAddress(n.URI), Scope: strings.Join(Scopes(), " "),
	}, nil
}

// webAddress returns a client's home page URL, or "" if it is not a valid https URL.
func webAddress(uri string) string {
	if checkRedirectURI(uri) != nil || !strings.HasPrefix(uri, "https://") {
		return ""
	}
	return uri
}

// issueClientID sets the id and the secret of a new client in n. Anyone can register, so the id carries the metadata, and nothing is
// stored until a user authorizes the client.
func (s *Server) issueClientID(ctx context.Context, n *registration) (err error) {
	n.IssuedAt = s.now().Unix()
	metadata := clientMetadata{Name: n.Name, URI: n.URI, RedirectURIs: n.RedirectURIs, Auth: n.Auth}
	if n.Auth != raftfsm.ClientAuthNone {
		n.Secret = randomText()
		n.SecretExpiresAt = new(int64)
		metadata.SecretHash = hashOf(n.Secret)
	}
	key, err := s.ensureClientIDKey(ctx)
	if err != nil {
		return err
	}
	n.ID, err = encodeClientID(key, metadata)
	if len(n.ID) > maxClientIDBytes {
		return s.storeRegistration(ctx, n, metadata)
	}
	return err
}

// storeRegistration stores a client under a random id, which it sets in n. It is for metadata that does not fit into an id, and for
// clusters with a node that cannot read such ids yet. The rate limit bounds the state that anonymous requests can create.
func (s *Server) storeRegistration(ctx context.Context, n *registration, metadata clientMetadata) error {
	if !s.registrations.AllowN(s.now(), 1) {
		return &Error{
			Code: unavailable, Description: "Too many clients are registering: try again in a moment, or with fewer or shorter redirect_uris",
			status: http.StatusTooManyRequests,
		}
	}
	n.ID = clientIDPrefix + strings.ToLower(rand.Text())
	return s.storeClient(ctx, metadata.record(n.ID))
}

// storeClient stores a registered client, unless it is stored already. From then on it works even if registration is disabled.
func (s *Server) storeClient(ctx context.Context, record *raftfsm.Client) error {
	now := s.now()
	command := &raftfsm.PutClient{Time: now.UnixMilli(), Client: *record}
	command.Client.ExpireTime = now.Add(unusedRegistrationTTL).UnixMilli()
	_, err := s.store.Apply(ctx, command)
	switch {
	case errors.Is(err, raftfsm.ErrExists):
		return nil
	case err != nil:
		return fmt.Errorf("store client %s: %w", record.ID, err)
	}
	s.log.Info("a client registered itself", "client", record.ID, "name", record.Name)
	return nil
}

// randomText returns more than 256 random bits as letters and digits.
func randomText() string { return rand.Text() + rand.Text() }
