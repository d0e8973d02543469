//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// authServer puts faults in front of an authorization server that rotates refresh tokens strictly.
type authServer struct {
	*oauthtest.Provider
	recorder *recorder

	mu      sync.Mutex             // protects the following
	held    map[string]*heldAnswer // by user
	failing map[string]Kind        // the next refresh, by user
	outage  http.HandlerFunc       // if set, it responds in place of the token endpoint
	forgets bool                   // if set, it rejects the gateway's client
}

const asPath = "/as"

// heldAnswer is a token response that the test delays after the server has consumed the user's refresh token.
type heldAnswer struct {
	arrived chan string // receives the new refresh token, once
	release chan bool   // whether to answer
}

func newAuthServer(base string, lifetime time.Duration) *authServer {
	a := &authServer{Provider: oauthtest.New(base+asPath, oauthtest.OAuth), held: map[string]*heldAnswer{}, failing: map[string]Kind{}}
	a.Clients[oauthtest.ClientID] = oauthtest.Client{RedirectURI: publicURL + "/callback", Secret: oauthtest.ClientSecret}
	a.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { delete(m, "revocation_endpoint") }}) // only reuse ends a family here
	a.setLifetime(lifetime)
	return a
}

// handle sets its routes. Everything that is presented to its token endpoint passes a recorder.
func (a *authServer) handle(mux *http.ServeMux, r *recorder) {
	a.recorder = r
	mux.HandleFunc("GET "+oauthtest.OAuth+asPath, a.ServeMetadata)
	mux.HandleFunc("GET "+asPath+oauthtest.Authorize, a.ServeAuthorize)
	mux.Handle("POST "+asPath+oauthtest.Token, r.before(http.HandlerFunc(a.token)))
}

func (a *authServer) token(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	outage := a.outage
	a.mu.Unlock()
	if outage != nil {
		outage(w, r)
		return
	}
	presented := r.PostFormValue("refresh_token")
	switch a.fails(a.FamilyOf(presented).Subject) {
	case Limited:
		a.recorder.refused(presented)
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	case Dropped:
		panic(http.ErrAbortHandler)
	case Forgotten:
		a.recorder.refused(presented)
		oauthtest.WriteError(w, http.StatusUnauthorized, "invalid_client")
		return
	}
	answer := httptest.NewRecorder()
	a.ServeToken(answer, r)
	if presented != "" && answer.Code == http.StatusOK && !a.mayAnswer(r.Context(), a.FamilyOf(presented)) {
		panic(http.ErrAbortHandler) // the answer is lost
	}
	oauthtest.WriteJSON(w, answer.Code, json.RawMessage(answer.Body.Bytes()))
}

// fail arms a fault of the authorization server: Forgotten starts now, Limited and Dropped hit the user's next refresh. It ignores other
// kinds.
func (a *authServer) fail(k Kind, user string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch k {
	case Limited, Dropped:
		a.failing[user] = k
	case Forgotten:
		a.forgets = true
	}
}

// setOutage makes a handler respond to all token requests. nil ends the outage.
func (a *authServer) setOutage(h http.HandlerFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.outage = h
}

// know ends the fault Forgotten.
func (a *authServer) know() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.forgets = false
}

// fails returns the fault that hits a user's request before its token is consumed, or "".
func (a *authServer) fails(user string) Kind {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := a.failing[user]
	delete(a.failing, user)
	if a.forgets {
		return Forgotten
	}
	return k
}

// hold delays the response to the user's next refresh.
func (a *authServer) hold(user string) *heldAnswer {
	h := &heldAnswer{arrived: make(chan string, 1), release: make(chan bool, 1)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.held[user] = h
	return h
}

// letGo cancels a hold that no request has reached.
func (a *authServer) letGo(user string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.held, user)
}

// mayAnswer waits while the response is held, and reports whether to send it.
func (a *authServer) mayAnswer(ctx context.Context, next oauthtest.Family) bool {
	a.mu.Lock()
	h, ok := a.held[next.Subject]
	delete(a.held, next.Subject)
	a.mu.Unlock()
	if !ok {
		return true
	}
	h.arrived <- next.Refresh
	select {
	case answer := <-h.release:
		return answer
	case <-ctx.Done():
		return false
	}
}

// last is the newest refresh token of a user.
func (a *authServer) last(user string) string {
	a.Lock()
	defer a.Unlock()
	newest := new(oauthtest.Family)
	for _, f := range a.Families {
		if f.Subject == user && f.Issued.After(newest.Issued) {
			newest = f
		}
	}
	return newest.Refresh
}

// setLifetime sets the lifetime of new access tokens.
func (a *authServer) setLifetime(d time.Duration) {
	a.Lock()
	defer a.Unlock()
	a.Lifetime = int(d / time.Second)
}

// counts returns how many refresh tokens were rotated and how many were reused.
func (a *authServer) counts() (rotated, reused int) {
	a.Lock()
	defer a.Unlock()
	return a.Renewals, len(a.Reused)
}
