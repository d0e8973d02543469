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

// authServer injects faults into an authorization server whose refresh tokens can be used only once.
type authServer struct {
	*oauthtest.Provider
	recorder *recorder

	mu      sync.Mutex             // mu protects the fields below.
	held    map[string]*heldAnswer // held has an entry for each user whose next token response is to be delayed.
	failing map[string]Kind        // failing has the fault that will hit each user's next refresh.
	outage  http.HandlerFunc       // If outage is set, it handles all requests in place of the token endpoint.
	forgets bool                   // If forgets is set, the server rejects the gateway's OAuth client.
}

const asPath = "/as"

// heldAnswer is a token response that the test delays after the server has consumed the user's refresh token.
type heldAnswer struct {
	arrived chan string // arrived receives the new refresh token when the response is ready to be sent.
	release chan bool   // Sending true delivers the response, and false drops it.
}

func newAuthServer(base string, lifetime time.Duration) *authServer {
	a := &authServer{Provider: oauthtest.New(base+asPath, oauthtest.OAuth), held: map[string]*heldAnswer{}, failing: map[string]Kind{}}
	a.Clients[oauthtest.ClientID] = oauthtest.Client{RedirectURI: publicURL + "/callback", Secret: oauthtest.ClientSecret}
	// The revocation endpoint is hidden from the gateway, so that the server revokes a user's tokens only when a refresh token is reused.
	a.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { delete(m, "revocation_endpoint") }})
	a.setLifetime(lifetime)
	return a
}

// handle registers the server's routes. The recorder sees every request to the token endpoint.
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
	switch a.faultFor(a.FamilyOf(presented).Subject) {
	case Limited:
		a.recorder.forgetRefused(presented)
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	case Dropped:
		panic(http.ErrAbortHandler)
	case Forgotten:
		a.recorder.forgetRefused(presented)
		oauthtest.WriteError(w, http.StatusUnauthorized, "invalid_client")
		return
	}
	answer := httptest.NewRecorder()
	a.ServeToken(answer, r)
	if presented != "" && answer.Code == http.StatusOK && !a.mayAnswer(r.Context(), a.FamilyOf(presented)) {
		panic(http.ErrAbortHandler) // Aborting the connection simulates a lost response.
	}
	oauthtest.WriteJSON(w, answer.Code, json.RawMessage(answer.Body.Bytes()))
}

// fail sets up a fault of the authorization server. The kind Forgotten (reject the gateway's client) starts at once. The kinds Limited
// (status 429) and Dropped (close the connection) hit the user's next refresh. Other kinds are ignored.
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

// restoreClient makes the authorization server accept the gateway's OAuth client again, after a fault of the kind Forgotten.
func (a *authServer) restoreClient() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.forgets = false
}

// faultFor returns the fault to inject into a user's current token request, or "" if the request is to be served normally.
func (a *authServer) faultFor(user string) Kind {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := a.failing[user]
	delete(a.failing, user)
	if a.forgets {
		return Forgotten
	}
	return k
}

// delayResponse delays the response to the user's next refresh.
func (a *authServer) delayResponse(user string) *heldAnswer {
	h := &heldAnswer{arrived: make(chan string, 1), release: make(chan bool, 1)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.held[user] = h
	return h
}

// cancelDelay cancels the delay of a user's next refresh, if that refresh has not arrived yet.
func (a *authServer) cancelDelay(user string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.held, user)
}

// mayAnswer blocks while the test delays the user's token response, and then reports whether to send the response or to drop it.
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

// lastRefreshToken is the newest refresh token of a user.
func (a *authServer) lastRefreshToken(user string) string {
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
