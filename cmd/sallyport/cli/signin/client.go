package signin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const (
	clientName = "Sallyport connect"
	// redirect is the loopback redirect URI. The port is chosen at each sign-in (RFC 8252 section 7.3).
	redirect = "http://127.0.0.1/callback"

	// ownClient is the path at which a gateway serves this command's client metadata document, which makes registration unnecessary. Older
	// gateways do not serve it.
	ownClient = "/oauth/clients/connect"
)

// client returns the OAuth client id to use: the URL of the gateway's document for this command, or else a newly registered id.
func (s *Server) client(ctx context.Context) (id string, err error) {
	var document struct {
		ID string `json:"client_id"`
	}
	own := strings.TrimSuffix(s.issuer, "/") + ownClient
	err = get(ctx, s.network, own, &document)
	switch {
	case err == nil && document.ID == own:
		return own, nil
	case err != nil && !errors.Is(err, ErrNone):
		return "", err
	case s.register == "":
		return "", fmt.Errorf("%s does not allow client registration: ask an operator to set `registration: true` in the Cluster resource, "+
			"or for a gateway token", s.issuer)
	}
	return s.registerClient(ctx)
}

// registerClient registers this command as a client (RFC 7591). It runs for each sign-in, because servers expire unused registrations.
func (s *Server) registerClient(ctx context.Context) (id string, err error) {
	body, err := json.Marshal(map[string]any{
		"client_name": clientName, "redirect_uris": []string{redirect}, "token_endpoint_auth_method": "none",
		"grant_types": []string{"authorization_code", "refresh_token"}, "response_types": []string{"code"},
	})
	if err != nil {
		return "", fmt.Errorf("register as a client: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.register, bytes.NewReader(body))
	if err != nil {
		return "", fmt.Errorf("register as a client: %w", err)
	}
	r.Header.Set("Content-Type", "application/json")
	var registered struct {
		ID string `json:"client_id"`
	}
	if err := readError(s.register, oauthmeta.Reader{Client: newClient(s.network)}.Do(r, &registered)); err != nil {
		return "", fmt.Errorf("register as a client: %w", err)
	}
	if registered.ID == "" {
		return "", fmt.Errorf("register as a client: %s returned no client_id", s.register)
	}
	return registered.ID, nil
}
