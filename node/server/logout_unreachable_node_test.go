package server

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLogoutWaitsUntilAnUnreachableNodeCanNoLongerServeCalls_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	e := a.join("e", raftfsm.RoleEdge, "eu")
	e.catchUpWith(a)
	gone := time.Now()
	e.stop()
	session := raftfsm.UserID("corp", "sid")
	a.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://127.0.0.1:1"}})

	hangsUp, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := a.revoker.Session(hangsUp, session, "logout"); err == nil || !strings.Contains(err.Error(), "e may serve it until") {
		t.Errorf("logout by a caller who does not wait = %v, want a report that node e may still serve", err)
	}
	if err := a.revoker.Session(t.Context(), session, "logout"); err != nil {
		t.Errorf("logout by a caller who waits = %v, want success", err)
	}
	if took := time.Since(gone); took < a.clusterAPI.MaxStaleness()/2 {
		t.Errorf("the unreachable node may serve for %s, but the logout was confirmed after only %s", a.clusterAPI.MaxStaleness(), took)
	}
}
