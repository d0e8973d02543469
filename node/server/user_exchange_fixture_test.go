package server

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// exchanger is a fake token exchange endpoint. It takes a user's token from the identity provider, and returns one for the upstream.
type exchanger struct {
	*httptest.Server
	mu    sync.Mutex // protects the fields below
	asked []url.Values
	// If the field wants is not empty, exchanges are refused with it as a claims challenge, which asks the user to sign in again.
	wants string
}

func newExchanger(t *testing.T, at *issuer) *exchanger {
	t.Helper()
	x := new(exchanger)
	x.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		if r.ParseForm() != nil || id != "gateway" || secret != "gateway+secret" || r.PostForm.Get("subject_token") == "" {
			oauthtest.WriteError(w, http.StatusUnauthorized, "invalid_client")
			return
		}
		x.mu.Lock()
		x.asked = append(x.asked, r.PostForm)
		wants := x.wants
		x.mu.Unlock()
		if wants != "" {
			oauthtest.WriteJSON(w, http.StatusBadRequest, map[string]string{"error": "interaction_required", "claims": wants})
			return
		}
		f := &oauthtest.Family{Client: id, Scope: r.PostForm.Get("scope"), Access: rand.Text(), Expires: time.Now().Add(time.Hour)}
		at.configure(func(i *issuer) {
			i.Families, i.Issued = append(i.Families, f), append(i.Issued, f.Access, r.PostForm.Get("subject_token"))
		})
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{
			"access_token": f.Access, "token_type": "Bearer", "expires_in": 3600,
			"issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
		})
	}))
	t.Cleanup(x.Close)
	return x
}

func (x *exchanger) requests() []url.Values {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.asked
}
