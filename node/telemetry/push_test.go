package telemetry

import (
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestMalformedOpenTelemetryEnvironmentVariablesDoNotStopTheNode(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer collector.Close()
	secure, ca := httptest.NewTLSServer(nil), filepath.Join(t.TempDir(), "ca.pem")
	secure.Close()
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, value, warning string }{
		{"OTEL_RESOURCE_ATTRIBUTES", "team=a,", "OTEL_RESOURCE_ATTRIBUTES"},
		{"OTEL_RESOURCE_ATTRIBUTES", "team=%ff", "not UTF-8"},
		{"OTEL_RESOURCE_ATTRIBUTES", "-=a,__name__=b", "OTEL_RESOURCE_ATTRIBUTES"},
		{"OTEL_EXPORTER_OTLP_CERTIFICATE", ca, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(c.name, c.value)
			var log strings.Builder
			registry := prometheus.NewRegistry()
			all, err := New(t.Context(), Config{Registry: registry, Endpoint: collector.URL, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = all.Shutdown(t.Context()) }()
			if _, err := registry.Gather(); err != nil || !strings.Contains(log.String(), c.warning) {
				t.Errorf("with %q a scrape gives %v and the log has %q, want no error and %q", c.value, err, log.String(), c.warning)
			}
		})
	}
}

func TestFailedTelemetryExportsAreReportedAsHealthProblems(t *testing.T) {
	var status atomic.Int32
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer collector.Close()
	conditions := health.New(slog.New(slog.DiscardHandler))
	all, err := New(t.Context(), Config{Registry: prometheus.NewRegistry(), Endpoint: collector.URL, Health: conditions})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = all.Shutdown(t.Context()) }()
	for _, code := range []int32{http.StatusUnauthorized, http.StatusOK} {
		status.Store(code)
		_, span := all.tracer.Start(t.Context(), "call")
		span.End()
		_, _ = all.traces.ForceFlush(t.Context()), all.meters.ForceFlush(t.Context())
		got, want := conditions.Conditions(), code != http.StatusOK
		if len(got) != 2 || got[0].NeedsAttention() != want || got[1].NeedsAttention() != want {
			t.Errorf("after status %d got %+v, want two conditions that need attention: %t", code, got, want)
		}
	}
}
