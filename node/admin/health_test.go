package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestExaminationThatIsCutShortFailsInsteadOfListingRisks(t *testing.T) {
	b := newBench(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/health", nil)
	r.Header.Set("Authorization", "Bearer "+b.tokens[wire.RoleOwner])
	b.handler.ServeHTTP(w, r)
	b.wants(answer{w.Result(), w.Body.String()}, http.StatusServiceUnavailable, "did not finish in time")
}
