package idp

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	maxClients   = 100
	maxRedirects = 4
	maxNameBytes = 100
)

// register serves dynamic client registration (RFC 7591). It accepts any client whose redirect URIs are on loopback.
func (p *Provider) register(w http.ResponseWriter, r *http.Request) {
	const basic = "client_secret_basic" // the default authentication method of RFC 7591
	var asked struct {
		Name       string   `json:"client_name"`
		Redirects  []string `json:"redirect_uris"`
		AuthMethod string   `json:"token_endpoint_auth_method"`
	}
	// A cross-site form cannot send this content type, so requiring it prevents CSRF.
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "application/json" || json.NewDecoder(r.Body).Decode(&asked) != nil {
		refuse(w, "invalid_client_metadata", "send the client's metadata as JSON")
		return
	}
	switch {
	case len(p.config.OpenScopes) == 0:
		refuse(w, "access_denied", "client registration is disabled")
		return
	case len(asked.Redirects) == 0 || len(asked.Redirects) > maxRedirects || slices.ContainsFunc(asked.Redirects, isNotLoopback):
		refuse(w, "invalid_redirect_uri", "name one to four redirect URIs on loopback")
		return
	case len(asked.Name) > maxNameBytes:
		refuse(w, "invalid_client_metadata", "give a shorter client_name")
		return
	case asked.AuthMethod != "" && asked.AuthMethod != basic && asked.AuthMethod != "client_secret_post":
		refuse(w, "invalid_client_metadata", "token_endpoint_auth_method must be client_secret_basic or client_secret_post")
		return
	}
	c := &client{
		id: "client-" + rand.Text(), name: cmp.Or(asked.Name, "a client without a name"), scopes: p.config.OpenScopes, redirects: asked.Redirects,
		selfRegistered: true,
		secret:         crypto.SecretString(rand.Text()),
	}
	if !p.add(c) {
		refuse(w, "access_denied", "too many clients have registered")
		return
	}
	writeJSON(w, http.StatusCreated, map[string]any{
		"client_id": c.id, "client_secret": c.secret.ExposeString(), "client_secret_expires_at": 0,
		"client_name": c.name, "redirect_uris": c.redirects, "token_endpoint_auth_method": cmp.Or(asked.AuthMethod, basic),
		"grant_types": c.GrantTypes(), "response_types": c.ResponseTypes(),
	})
}

// add stores a client, and returns false at maxClients. It never evicts, because registering needs no credential, and an evicted client's
// refresh tokens would stop working.
func (p *Provider) add(c *client) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.clients) >= maxClients {
		return false
	}
	p.clients[c.id] = c
	return true
}

// isNotLoopback reports whether a redirect URI is anything other than an HTTP URL on loopback.
func isNotLoopback(uri string) bool {
	u, err := url.Parse(uri)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Fragment != "" {
		return true
	}
	ip := net.ParseIP(u.Hostname())
	return ip == nil || !ip.IsLoopback()
}

func refuse(w http.ResponseWriter, code, why string) {
	writeJSON(w, http.StatusBadRequest, map[string]any{"error": code, "error_description": why})
}

func writeJSON(w http.ResponseWriter, status int, content map[string]any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(content) // fails only if the client has disconnected
}
