package cli

import (
	"log/slog"
	"os"
	"regexp"
	"strings"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
)

// otelFormats are the forms of OpenTelemetry's variables that the SDK ignores silently or, for a size out of range, panics on.
var otelFormats = []struct {
	name, value *regexp.Regexp
	want        string
}{
	{regexp.MustCompile(`^OTEL_\w+_SIZE$`), regexp.MustCompile(`^[1-9]\d{0,6}$`), "a number from 1 to 9999999"},
	{regexp.MustCompile(`^OTEL_\w+_(TIMEOUT|DELAY|INTERVAL)$`), regexp.MustCompile(`^\d{1,10}$`), "a number of milliseconds"},
	{regexp.MustCompile(`^OTEL_\w+_LIMIT$`), regexp.MustCompile(`^-?\d{1,9}$`), "a number"},
	{regexp.MustCompile(`^OTEL_\w+_COMPRESSION$`), regexp.MustCompile(`^(gzip|none)$`), "gzip or none"},
	{regexp.MustCompile(`^OTEL_EXPORTER_OTLP_\w*PROTOCOL$`), regexp.MustCompile(`^http/(protobuf|json)$`), "http/protobuf"},
}

// unsetMalformedOTel removes malformed OTEL_* variables from the environment with a warning, before the SDK reads them.
func unsetMalformedOTel(log *slog.Logger) {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		for _, format := range otelFormats {
			if value != "" && format.name.MatchString(name) && !format.value.MatchString(value) {
				log.Warn("a malformed OpenTelemetry variable is ignored", "variable", name, "value", value, "want", format.want)
				_ = os.Unsetenv(name) // cannot fail for a name from the environment
			}
		}
	}
}

// routeOTelLog sends the OpenTelemetry SDK's complaints, such as those about a malformed OTEL_* variable, to the node's log. The SDK has
// one logger for the process, which by default writes plain text and quotes the values of headers.
func routeOTelLog(log *slog.Logger) {
	otel.SetLogger(logr.New(otelLog{log}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn(otelWarning, "error", err) }))
}

const otelWarning = "the OpenTelemetry SDK reports a problem: check the OTEL_* variables"

// otelLog is a logr.LogSink that logs only errors, and omits their values, which can be API keys.
type otelLog struct{ log *slog.Logger }

func (l otelLog) Error(err error, step string, _ ...any) {
	l.log.Warn(otelWarning, "step", step, "error", err)
}
func (l otelLog) WithValues(...any) logr.LogSink { return l }
func (l otelLog) WithName(string) logr.LogSink   { return l }
func (otelLog) Init(logr.RuntimeInfo)            {}
func (otelLog) Enabled(int) bool                 { return false }
func (otelLog) Info(int, string, ...any)         {}
