package cli

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/go-logr/logr"
)

func TestMalformedOTelVariablesAreUnsetWithAWarning(t *testing.T) {
	for variable, malformed := range map[string]bool{
		"OTEL_BSP_MAX_QUEUE_SIZE=-5": true, "OTEL_BSP_MAX_QUEUE_SIZE=99999999999999": true, "OTEL_BSP_MAX_QUEUE_SIZE=4096": false,
		"OTEL_EXPORTER_OTLP_TIMEOUT=5s": true, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc": true, "OTEL_SPAN_EVENT_COUNT_LIMIT=-1": false,
	} {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
		var out strings.Builder
		unsetMalformedOTel(slog.New(slog.NewJSONHandler(&out, nil)))
		if unset := os.Getenv(name) == ""; unset != malformed || strings.Contains(out.String(), name) != malformed {
			t.Errorf("%s: unset is %t and the log has %q, want unset with a warning: %t", variable, unset, out.String(), malformed)
		}
	}
}

func TestOpenTelemetryErrorsAreLoggedWithoutHeaderValues(t *testing.T) {
	var out strings.Builder
	log := logr.New(otelLog{slog.New(slog.NewJSONHandler(&out, nil))})
	log.Error(errors.New("missing '='"), "parse headers", "input", "Authorization: Bearer canary")
	if got := out.String(); !strings.Contains(got, "parse headers") || strings.Contains(got, "canary") {
		t.Errorf("got %s, want a warning without the header", got)
	}
}
