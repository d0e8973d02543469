package userpages

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCatalogueShowsTheStatesOfTheUsersOwnServers(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.putServer("wiki", raftfsm.Listing{})
	f.putServer("forbidden-hr", raftfsm.Listing{Summary: "Holidays"})
	f.states = map[string]health.State{"crm": health.OK, "open": health.Failing, "wiki": health.Warning, "forbidden-hr": health.OK}
	page := f.browser.get(f.gateway.URL + "/servers")
	page.assertPage(t, http.StatusOK, "crm working", "open not working", "wiki has failed recently", "forbidden-hr Holidays")
	if err := f.access.revoke(t.Context(), raftfsm.RevokeUpstream, "crm"); err != nil {
		t.Fatal(err)
	}
	f.browser.get(f.gateway.URL+"/servers?name=crm").assertPage(t, http.StatusOK, "Server stopped")
}

func TestNodesAreSurveyedOnceIn5SecondsEvenIfTheBrowserLeaves(t *testing.T) {
	surveys := 0
	cache := serverStates{survey: func(ctx context.Context) map[string]health.State {
		if ctx.Err() == nil {
			surveys++
		}
		return nil
	}}
	ctx, leave := context.WithCancel(t.Context())
	leave()
	for second := range 61 {
		cache.get(ctx, time.Unix(int64(second), 0))
		if want := 1 + second/5; surveys != want {
			t.Fatalf("%d surveys after %d seconds, want %d", surveys, second, want)
		}
	}
}
