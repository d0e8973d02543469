package client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestSuspendingAnAgentAtAnOlderNodeAsksForTheUpgrade(t *testing.T) {
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnprocessableEntity)
		fmt.Fprint(w, `{"status":422,"detail":"suspend applies only to users: omit it for kind agent"}`)
	}))
	defer older.Close()
	c := New(older.URL, crypto.SecretString("spa_x"), older.Client().Transport)
	_, err := c.Revoke(t.Context(), wire.RevocationRequest{Kind: "agent", ID: "Bot", Suspend: true})
	if err == nil || !strings.Contains(err.Error(), "finish the upgrade") || strings.Contains(err.Error(), "omit") {
		t.Errorf("got %v, want the advice to finish the upgrade", err)
	}
}
