package login

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	known "github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fixture serves the gateway's sign-in endpoints against a fake identity provider. Instead of rendering HTML pages, it reports each outcome
// in the HTTP status and a response header.
type fixture struct {
	*Login
	t        *testing.T
	state    *statetest.State
	provider *oauthtest.Provider
	gateway  *httptest.Server
	browser  *http.Client
	clock    atomic.Int64 // nanoseconds that are added to the real time
}

const outcomeHeader = "Outcome"

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureAt(t, raftfsm.Level)
}

// newFixtureAt is like newFixture, but with the given cluster feature level. A lower level simulates a cluster that is not upgraded yet.
func newFixtureAt(t *testing.T, level uint16) *fixture {
	t.Helper()
	f := &fixture{t: t}
	mux := http.NewServeMux()
	f.gateway = httptest.NewTLSServer(mux)
	t.Cleanup(f.gateway.Close)
	f.provider = oauthtest.NewProvider(t, f.gateway.URL+"/callback")
	f.state = statetest.NewAt(t, level, f.gateway.URL)
	f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, nil)
	f.Login = New(Config{
		Store: f.state, Control: f.state.Control, Node: "n1", Logger: slog.New(slog.DiscardHandler),
		Profile: func(issuer, tokenURL string) Profile { return known.For(issuer, tokenURL) },
	})
	f.now = func() time.Time { return time.Now().Add(time.Duration(f.clock.Load())) }
	f.firstRefreshWait = 0 // no leader refreshes sign-ins here
	f.browser = f.newBrowser()
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		address, err := f.Begin(w, r, r.FormValue("idp"), r.FormValue("return"), r.FormValue("prompt"), r.FormValue("claims"))
		answer(w, r, address, err)
	})
	mux.HandleFunc("/callback", func(w http.ResponseWriter, r *http.Request) {
		if !f.Expects(r) {
			_, _, err := f.TakeConnectFlow(r.Context(), r)
			answer(w, r, "", err)
			return
		}
		returnTo, err := f.Finish(w, r)
		answer(w, r, returnTo, err)
	})
	mux.HandleFunc("/connect", func(w http.ResponseWriter, r *http.Request) {
		_, _, err := f.Session(r.Context(), r)
		answer(w, r, "", err)
	})
	return f
}

func answer(w http.ResponseWriter, r *http.Request, address string, err error) {
	var known *Error
	switch {
	case errors.As(err, &known):
		w.Header().Set(outcomeHeader, known.Outcome())
		w.WriteHeader(http.StatusBadRequest)
	case errors.Is(err, ErrNoSession):
		w.WriteHeader(http.StatusUnauthorized)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case address != "":
		http.Redirect(w, r, address, http.StatusSeeOther)
	}
}

// newBrowser returns an HTTP client that keeps cookies and trusts the test servers' certificates.
func (f *fixture) newBrowser() *http.Client {
	return &browsertest.New(f.gateway.Client().Transport).Client
}

func (f *fixture) get(browser *http.Client, address string) *http.Response {
	f.t.Helper()
	resp, err := browser.Get(address)
	if err != nil {
		f.t.Fatal(err)
	}
	resp.Body.Close()
	return resp
}

// signIn runs a whole sign-in in a browser. It returns the outcome, which is empty on success.
func (f *fixture) signIn(browser *http.Client) string {
	f.t.Helper()
	resp := f.get(browser, f.gateway.URL+"/login?idp=corp")
	if resp.StatusCode != http.StatusOK && resp.Header.Get(outcomeHeader) == "" {
		f.t.Fatalf("the sign-in ended at %s with status %d, want 200 or an outcome header", resp.Request.URL, resp.StatusCode)
	}
	return resp.Header.Get(outcomeHeader)
}

// signInUntilCallback begins a sign-in, and returns the URL of the callback without opening it.
func (f *fixture) signInUntilCallback(browser *http.Client) (callback string) {
	f.t.Helper()
	before := browser.CheckRedirect
	defer func() { browser.CheckRedirect = before }()
	browser.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Path == "/callback" {
			return http.ErrUseLastResponse
		}
		return nil
	}
	return f.get(browser, f.gateway.URL+"/login?idp=corp").Header.Get("Location")
}

// cookie returns the value of the named gateway cookie in a browser.
func (f *fixture) cookie(browser *http.Client, name string) string {
	f.t.Helper()
	at, err := url.Parse(f.gateway.URL)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, c := range browser.Jar.Cookies(at) {
		if c.Name == name {
			return c.Value
		}
	}
	return ""
}

// lookUpSession returns the session and the user that the browser's cookie identifies.
func (f *fixture) lookUpSession(browser *http.Client) (*raftfsm.Session, *raftfsm.User, error) {
	return f.Session(context.Background(), f.request(browser))
}

func (f *fixture) request(browser *http.Client) *http.Request {
	f.t.Helper()
	r := httptest.NewRequest(http.MethodGet, "/connect", nil)
	at, err := url.Parse(f.gateway.URL)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, c := range browser.Jar.Cookies(at) {
		r.AddCookie(c)
	}
	return r
}

func (f *fixture) sessions() (list []*raftfsm.Session) {
	for s := range f.state.Read().Sessions() {
		list = append(list, s)
	}
	return list
}
