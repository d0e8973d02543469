package client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestResolveUntilTurnsOnlyDurationsIntoEnds(t *testing.T) {
	now := time.Date(2027, 3, 1, 1, 0, 0, 0, time.FixedZone("", 2*60*60))
	for text, want := range map[string]string{
		"14d": "2027-03-14", "8h": "2027-03-01T07:00:00Z", "2027-03-31": "2027-03-31", "": "", "14": "14", "0d": "0d", "-1h": "-1h",
	} {
		if got := ResolveUntil(text, now); got != want {
			t.Errorf("ResolveUntil(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestSparseMatrixFallsBackToTheFullOneAtAnOlderNode(t *testing.T) {
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("sparse") {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusUnprocessableEntity)
			fmt.Fprint(w, `{"errors":[{"message":"unknown query parameter","location":"query.sparse"}]}`)
			return
		}
		fmt.Fprintf(w, `{"upstreams":[%q]}`, r.URL.Query().Get("upstream"))
	}))
	defer older.Close()
	c := New(older.URL, crypto.SecretString("spa_x"), older.Client().Transport)
	m, err := c.AccessMatrix(t.Context(), url.Values{"sparse": {"true"}, "upstream": {"crm"}})
	if err != nil || len(m.Upstreams) != 1 || m.Upstreams[0] != "crm" {
		t.Errorf("got the columns %q (err %v), want crm", m.Upstreams, err)
	}
}
