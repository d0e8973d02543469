package export

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestSimilarDestinationsKeepSeparateExportPositions(t *testing.T) {
	// Each case has the URLs of two similar destinations, before and after a reconfiguration. Each destination must keep its own position in
	// the audit log, even if the passwords or the order of the URLs change.
	for _, c := range []struct{ first, second, firstLater, secondLater string }{
		{"u:old@x?tenant=a", "u:old@x?tenant=b", "u:new@x?tenant=a", "u:new@x?tenant=b"},
		{"x", "x?tenant=b", "x", "x?tenant=b"},
		{"u:a@x", "u:b@x", "u:a@x", "u:b@x"},
		{"a@x", "x", "a@x", "x"},
	} {
		f := newFixture(t)
		parse := func(a, b string) []destination {
			all, err := parseDestinations("otlp+https://" + a + ",otlp+https://" + b + ",otlp+https://" + a)
			if err != nil || len(all) != 2 || all[1].name != all[0].name+" (2)" {
				t.Fatalf("got the destinations %v (error %v) for %s and %s, want two with numbered names", all, err, a, b)
			}
			return all
		}
		f.write("a")
		f.must(newExporter(f.Config, parse(c.first, c.second)[0], nil).file.write(f.Audit.End()))
		later := parse(c.secondLater, c.firstLater)
		first, second := newExporter(f.Config, later[1], nil).sent, newExporter(f.Config, later[0], nil).sent
		if first != f.Audit.End() || second.Segment != "" {
			t.Errorf("%s continues at %v and %s at %v, want the end and the start of the log", c.first, first, c.second, second)
		}
	}
}

func TestHealthConditionsHideTheSecretsInADestinationURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "cannot POST "+r.RequestURI+" as "+user)
	}))
	defer server.Close()
	for _, address := range []string{"canary-key@HOST", "canary-key:@HOST", "HOST?key=canary%2Fkey", "HOST/otlp/canary-0123456789abcdef"} {
		f := newFixture(t)
		e := f.exporter("otlp+http://" + strings.Replace(address, "HOST", server.Listener.Addr().String(), 1))
		f.write("a")
		_ = e.deliver(t.Context())
		f.wantWorst(health.Failing, "cannot POST")
		reveals := func(c health.Condition) bool { return strings.Contains(c.Subject+c.Message, "canary") }
		if got := f.Health.Conditions(); slices.ContainsFunc(got, reveals) {
			t.Errorf("%s: got the conditions %+v, want none with the key", address, got)
		}
	}
}
