package oauthtest

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Family holds the tokens that descend from one grant. Reusing a refresh token revokes the family (RFC 9700 section 4.14.2).
type Family struct {
	Client, Subject, Scope string
	Proved                 string    // the claims parameter of the authorization request
	Access, Refresh        string    // the newest tokens
	Issued, Expires        time.Time // lifetime of the newest access token
	RevokedReason          string    // why the family was revoked; empty while it is valid
}

// ServeToken is the token endpoint. It is exported so that a test can wrap it.
func (p *Provider) ServeToken(w http.ResponseWriter, r *http.Request) {
	grantType := r.PostFormValue("grant_type") // read the body before locking: the client process may be paused mid-request
	p.Lock()
	defer p.Unlock()
	switch client, ok := p.authenticate(r); {
	case !ok:
		p.refuseClient(w, r)
	case p.Resource != "" && r.PostForm.Get("resource") != p.Resource:
		WriteError(w, http.StatusBadRequest, "invalid_target")
	case grantType == "authorization_code":
		p.redeem(w, client, r.PostForm)
	case grantType == "refresh_token":
		p.rotate(w, client, r.PostForm.Get("refresh_token"))
	case grantType == "client_credentials":
		answer := p.Grant(&Family{Client: client})
		delete(answer, "refresh_token")
		WriteJSON(w, http.StatusOK, answer)
	default:
		WriteError(w, http.StatusBadRequest, "unsupported_grant_type")
	}
}

func (p *Provider) redeem(w http.ResponseWriter, client string, form url.Values) {
	p.Redeemed++
	g, ok := p.codes[form.Get("code")]
	delete(p.codes, form.Get("code"))
	challenge := sha256.Sum256([]byte(form.Get("code_verifier")))
	if !ok || g.Get("client_id") != client || g.Get("redirect_uri") != form.Get("redirect_uri") ||
		g.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(challenge[:]) {
		WriteError(w, http.StatusBadRequest, "invalid_grant")
		return
	}
	scopes := slices.DeleteFunc(strings.Fields(cmp.Or(p.Scope, g.Get("scope"))), func(s string) bool { return s == p.Withholds })
	answer := p.Grant(&Family{Client: client, Subject: g.subject, Scope: strings.Join(scopes, " "), Proved: g.Get("claims")})
	if p.openID {
		answer["id_token"] = p.idToken(g)
	}
	WriteJSON(w, http.StatusOK, answer)
}

func (p *Provider) idToken(g grant) string {
	now, key := time.Now(), p.Key
	claims := map[string]any{
		"iss": p.issuer, "sub": g.subject, "aud": g.Get("client_id"), "nonce": g.Get("nonce"),
		"iat": now.Unix(), "exp": now.Add(time.Minute).Unix(),
	}
	if g.subject == "" {
		claims["sub"] = "alice"
		claims["name"] = "Alice Example"
		claims["email"] = "alice@corp.example"
	}
	if change := p.behaviour.Claims; change != nil {
		change(claims)
	}
	if p.behaviour.Key != nil {
		key.Private = p.behaviour.Key
	}
	return key.Sign(nil, claims)
}

func (p *Provider) rotate(w http.ResponseWriter, client, presented string) {
	switch f := p.refresh[presented]; {
	case p.Wants != "":
		WriteJSON(w, http.StatusBadRequest, map[string]string{"error": "interaction_required", "claims": p.Wants})
	case f != nil && f.Refresh != presented:
		p.Reused, f.RevokedReason = append(p.Reused, presented), "a refresh token came twice"
		fallthrough
	case f == nil || f.RevokedReason != "" || f.Client != client || p.NoRefresh:
		WriteError(w, http.StatusBadRequest, "invalid_grant")
	default:
		p.Renewals++
		WriteJSON(w, http.StatusOK, p.issue(f))
	}
}

// Grant adds a family and returns the token response with its first tokens. The caller holds the lock.
func (p *Provider) Grant(f *Family) map[string]any {
	p.Families = append(p.Families, f)
	return p.issue(f)
}

func (p *Provider) issue(f *Family) map[string]any {
	f.Issued = time.Now()
	f.Access, f.Expires = "access-"+rand.Text(), f.Issued.Add(time.Duration(p.Lifetime)*time.Second)
	p.access[f.Access], p.Issued = f.Expires, append(p.Issued, f.Access)
	answer := map[string]any{"access_token": f.Access, "token_type": "Bearer", "expires_in": p.Lifetime}
	if f.Scope != "" {
		answer["scope"] = f.Scope
	}
	if !p.NoRefresh && (!p.NonRotating || f.Refresh == "") {
		f.Refresh = "refresh-" + rand.Text()
		answer["refresh_token"] = f.Refresh
		p.refresh[f.Refresh] = f
		p.Issued = append(p.Issued, f.Refresh)
	}
	return answer
}

func (p *Provider) revoke(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm() // a malformed form names no token
	var object map[string]string
	isJSON := json.NewDecoder(r.Body).Decode(&object) == nil
	for name, value := range object {
		r.PostForm.Set(name, value)
	}
	token := r.PostForm.Get("token")
	p.Lock()
	defer p.Unlock()
	if isJSON != p.JSONRevocation {
		WriteError(w, http.StatusInternalServerError, "server_error")
		return
	}
	if client, ok := p.authenticate(r); !ok {
		p.refuseClient(w, r)
	} else if p.PythonSDK && !r.PostForm.Has("client_secret") {
		WriteError(w, http.StatusBadRequest, "invalid_request")
	} else if f := p.refresh[token]; f != nil && f.Refresh == token && f.Client == client {
		f.RevokedReason = "revoked"
	}
}

// FamilyOf returns a copy of the family of a refresh token, spent or not, or the zero value.
func (p *Provider) FamilyOf(refreshToken string) Family {
	p.Lock()
	defer p.Unlock()
	return *cmp.Or(p.refresh[refreshToken], &Family{})
}

// Holder returns a copy of the valid family whose newest access token is in h, or nil. It models a resource server that uses introspection.
func (p *Provider) Holder(h http.Header) *Family {
	p.Lock()
	defer p.Unlock()
	for _, f := range p.Families {
		if h.Get("Authorization") == "Bearer "+f.Access && f.RevokedReason == "" && time.Now().Before(f.Expires) {
			found := *f
			return &found
		}
	}
	return nil
}

// Unexpired reports whether h carries an unexpired access token. It models a resource server that validates tokens locally.
func (p *Provider) Unexpired(h http.Header) bool {
	p.Lock()
	defer p.Unlock()
	return time.Now().Before(p.access[strings.TrimPrefix(h.Get("Authorization"), "Bearer ")])
}
