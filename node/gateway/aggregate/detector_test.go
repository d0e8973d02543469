package aggregate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestListChangeDetectorWaitsALimitedTimeForTheClientsFirstList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &Aggregate{admission: newAdmission(nil)}
		clients := catalog.New().Clients
		detectorOf := func(agent string) *detector {
			req := &pipeline.Request{Began: time.Now(), Caller: identity.Caller{Agent: &raftfsm.Agent{Name: agent}}}
			row := clients.Copy(catalog.ClientKey{Caller: agent}, nil)
			return &detector{subscription: &subscription{Aggregate: a, req: req}, row: row}
		}
		queued, other := detectorOf("Queued"), detectorOf("Other")
		if err := a.admission.admit(t.Context(), "earlier", maxParts, false); err != nil {
			t.Fatal(err)
		}
		go func() { _ = a.admission.admit(t.Context(), queued.req.Caller.Principal(), 1, false) }()
		synctest.Wait()
		if !queued.awaitsFirstList() || other.awaitsFirstList() {
			t.Errorf("waiting: %t with a queued list and %t without, want only the first", queued.awaitsFirstList(), other.awaitsFirstList())
		}
		clients.NoteServed(catalog.ClientKey{Caller: "Queued"}, catalog.Cell{})
		if queued.awaitsFirstList() {
			t.Error("the detector waits although its client has a list")
		}
		queued.row = other.row
		time.Sleep(maxCheckInterval)
		if queued.awaitsFirstList() {
			t.Errorf("the detector still waits after %s", maxCheckInterval)
		}
	})
}
