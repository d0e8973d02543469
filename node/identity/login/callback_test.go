package login

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test covers the OAuth callback with which a user finishes connecting an account at an upstream.
func TestUpstreamOAuthCallbackIsRefusedIfReusedExpiredOrFromAnotherBrowser(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	recorder := httptest.NewRecorder()
	browser := f.BindBrowser(recorder, httptest.NewRequest(http.MethodGet, "/connect", nil))
	cookie := recorder.Result().Cookies()[0]
	for name, test := range map[string]struct {
		change func(*raftfsm.Flow, *http.Request)
		want   string
	}{
		"good":          {func(*raftfsm.Flow, *http.Request) {}, ""},
		"too late":      {func(f *raftfsm.Flow, _ *http.Request) { f.ExpireTime = 1 }, OutcomeExpired},
		"other browser": {func(f *raftfsm.Flow, _ *http.Request) { f.Browser = [32]byte{1} }, OutcomeOtherBrowser},
		"no cookie":     {func(_ *raftfsm.Flow, r *http.Request) { r.Header.Del("Cookie") }, OutcomeOtherBrowser},
		"wrong issuer":  {func(f *raftfsm.Flow, _ *http.Request) { f.Issuer = "https://other.example" }, OutcomeWrongIssuer},
		"wrong place":   {func(_ *raftfsm.Flow, r *http.Request) { r.URL.Path = "/callback/of-another" }, OutcomeWrongIssuer},
		"no issuer": {func(_ *raftfsm.Flow, r *http.Request) {
			r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "iss=", "x=", 1)
		}, OutcomeWrongIssuer},
	} {
		t.Run(name, func(t *testing.T) {
			state := randomText()
			flow := raftfsm.Flow{
				ID: stateID(state), Kind: raftfsm.FlowConnect, User: "corp#alice", Upstream: "crm", Issuer: "https://as.example", IssuerSent: true,
				RedirectURI: "https://gateway.example/callback", Browser: browser, ExpireTime: f.now().Add(time.Minute).UnixMilli(),
			}
			r := httptest.NewRequest(http.MethodGet, "/callback?code=c&iss=https%3A%2F%2Fas.example&state="+state, nil)
			r.AddCookie(cookie)
			test.change(&flow, r)
			f.state.Must(&raftfsm.PutFlow{Flow: flow, Sealed: []byte("sealed")})
			for _, want := range []string{test.want, OutcomeUsed} {
				if test.want == OutcomeExpired {
					want = OutcomeExpired
				}
				_, _, err := f.TakeConnectFlow(t.Context(), r)
				got := ""
				if known := (*Error)(nil); errors.As(err, &known) {
					got = known.Outcome()
				}
				if got != want {
					t.Errorf("outcome %q, %v, want %q", got, err, want)
				}
			}
		})
	}
}

// deposed is the store of a node that loses leadership during a write. Every write returns ErrUnknownOutcome.
type deposed struct {
	Store
	// If commits is set, the write takes effect even though the writer is told that its outcome is unknown.
	commits bool
}

func (d deposed) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if d.commits {
		if res, err := d.Store.Apply(ctx, c); err != nil {
			return res, err
		}
	}
	return raftfsm.Result{}, cluster.ErrUnknownOutcome
}

// The leader loses leadership while it marks an OAuth callback as used. If that write was committed, the same node must finish the
// callback. Otherwise, the next leader must accept the callback.
func TestUpstreamOAuthCallbackIsAcceptedExactlyOnceAcrossALeaderChange(t *testing.T) {
	for _, commits := range []bool{true, false} {
		f := newFixture(t)
		f.signIn(f.browser)
		w := httptest.NewRecorder()
		browser := f.BindBrowser(w, httptest.NewRequest(http.MethodGet, "/connect/crm", nil))
		state := randomText()
		f.state.Must(&raftfsm.PutFlow{Sealed: []byte("sealed"), Flow: raftfsm.Flow{
			ID: stateID(state), Kind: raftfsm.FlowConnect, User: "corp#alice", Upstream: "crm", Issuer: "https://as.example",
			RedirectURI: "https://gateway.example/callback", Browser: browser,
			ExpireTime: f.now().Add(time.Minute).UnixMilli(),
		}})
		r := httptest.NewRequest(http.MethodGet, "/callback?code=c&state="+state, nil)
		r.AddCookie(w.Result().Cookies()[0])
		before := New(Config{Store: deposed{f.state, commits}, Control: f.state.Control, Node: "n1", Logger: slog.New(slog.DiscardHandler)})
		if _, _, err := before.TakeConnectFlow(t.Context(), r); commits != (err == nil) || (!commits && !errors.Is(err, cluster.ErrNotLeader)) {
			t.Errorf("with committed = %v: TakeConnectFlow = %v, want success if committed, else ErrNotLeader", commits, err)
		}
		f.node = "n2"
		_, _, err := f.TakeConnectFlow(t.Context(), r)
		if known := (*Error)(nil); commits != (errors.As(err, &known) && known.Outcome() == OutcomeInterrupted) || (!commits && err != nil) {
			t.Errorf("with committed = %v: err at the next leader = %v, want OutcomeInterrupted if committed, else nil", commits, err)
		}
	}
}
