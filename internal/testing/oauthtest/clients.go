package oauthtest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Client is a registered client. One without a secret is public.
type Client struct {
	RedirectURI, Secret string
	Method              string // how the client sends its secret; empty: client_secret_basic
}

const secretBasic = "client_secret_basic"

func (p *Provider) register(w http.ResponseWriter, r *http.Request) {
	var in struct {
		RedirectURIs    []string `json:"redirect_uris"`
		ApplicationType string   `json:"application_type"`
		Method          string   `json:"token_endpoint_auth_method"`
		GrantTypes      []string `json:"grant_types"`
	}
	err := json.NewDecoder(r.Body).Decode(&in)
	p.Lock()
	defer p.Unlock()
	isOffered := slices.Contains(p.Methods, in.Method) || (p.Methods == nil && in.Method == secretBasic)
	isWellFormed := err == nil && len(in.RedirectURIs) == 1 && in.ApplicationType != ""
	if !isWellFormed || !isOffered || !slices.Contains(in.GrantTypes, "refresh_token") {
		WriteError(w, http.StatusBadRequest, "invalid_client_metadata")
		return
	}
	id, secret := "client-"+rand.Text(), ""
	if in.Method != "none" {
		secret = "secret + of / " + rand.Text()
		p.Issued = append(p.Issued, secret)
	}
	p.Clients[id] = Client{RedirectURI: in.RedirectURIs[0], Secret: secret, Method: in.Method}
	out := map[string]any{"client_id": id, "client_secret": secret, "client_secret_expires_at": 0, "redirect_uris": in.RedirectURIs}
	if !p.OmitsMethod {
		out["token_endpoint_auth_method"] = in.Method
	}
	WriteJSON(w, http.StatusCreated, out)
}

func (p *Provider) client(id string) (Client, error) {
	if p.Document != nil && strings.HasPrefix(id, "https://") {
		to, err := p.Document(id)
		return Client{RedirectURI: to}, err
	}
	c, ok := p.Clients[id]
	if !ok {
		return c, fmt.Errorf("unknown client %q", id)
	}
	return c, nil
}

// authenticate returns the requesting client's id, and whether the client authenticated by the one method allowed for it.
func (p *Provider) authenticate(r *http.Request) (id string, ok bool) {
	id, secret, basic := r.BasicAuth()
	if basic {
		id, _ = url.QueryUnescape(id) // a badly escaped id becomes empty and is rejected
		secret, _ = url.QueryUnescape(secret)
	} else {
		id, secret = r.PostFormValue("client_id"), r.PostFormValue("client_secret")
	}
	if p.PythonSDK && r.PostFormValue("client_id") != id {
		return id, false
	}
	c, err := p.client(id)
	method := cmp.Or(p.behaviour.Method, c.Method, secretBasic)
	if c.Secret == "" || method == "none" {
		return id, err == nil && !basic && secret == ""
	}
	return id, secret == c.Secret && basic == (method == secretBasic)
}

// refuseClient answers a request whose client authentication has failed.
func (p *Provider) refuseClient(w http.ResponseWriter, r *http.Request) {
	if !p.PythonSDK {
		WriteError(w, http.StatusUnauthorized, "invalid_client")
		return
	}
	reason := "Invalid client_id"
	if !r.PostForm.Has("client_id") {
		reason = "Missing client_id"
	}
	WriteJSON(w, http.StatusUnauthorized, map[string]string{"error": "unauthorized_client", "error_description": reason})
}
