package catalog

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/memlimit"
)

func TestFullClientCacheEvictsOnlyClientsWithoutAnOpenStream(t *testing.T) {
	clients, slot := newClients(), Slot{Method: "tools/list", Upstream: "u"}
	cell := Cell{Items: Items{Slot: slot, Certainty: Certain}}
	quiet, listening := ClientKey{Session: "quiet"}, ClientKey{Session: "listening"}
	clients.NoteServed(quiet, cell)
	clients.NoteServed(listening, cell)
	defer clients.Copy(listening, nil).Close()

	var large row
	for i := range maxRow - 1 {
		large.put(Cell{Items: Items{Slot: Slot{Upstream: fmt.Sprintf("%06d", i)}}})
	}
	large.put(cell)
	for i := range memlimit.QuietClients.Bytes() / (maxRow * cellBytes) {
		key := ClientKey{Session: fmt.Sprint(i)}
		// Give every client the same prebuilt large record, because building one for each client would take seconds.
		clients.findLocked(key).served = large
		clients.NoteServed(key, cell)
	}

	for key, want := range map[ClientKey]Certainty{quiet: Unknown, listening: Certain} {
		if got, _ := clients.Served(key, slot); got.Certainty != want {
			t.Errorf("the %s client's cell has the certainty %d, want %d", key.Session, got.Certainty, want)
		}
	}
}
