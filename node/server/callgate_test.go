package server

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
)

func TestForwardedCallIsLeftToAnotherNodeUntilThisOneHasStarted(t *testing.T) {
	var gate callGate
	served := 0
	handle := gate.guardForwarded(func(http.ResponseWriter, *http.Request, string) { served++ })
	early := httptest.NewRecorder()
	handle(early, nil, "")
	assertThat(t, "a refusal that lets the sender try another node", served == 0 && early.Header().Get(move.HeaderNotServed) != "")

	gate.hasStarted.Store(true)
	handle(httptest.NewRecorder(), nil, "")
	assertThat(t, "the call to be served", served == 1)
}
