package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/node/config"
)

func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// nodeLogger returns the logger of a node. A terminal gets only warnings and errors, unless the operator has chosen a level or a format.
func nodeLogger(w io.Writer, cfg config.Node, isTerminal bool) *slog.Logger {
	isAutoText, level := cfg.LogFormat == config.LogAuto && isTerminal, cfg.LogLevel
	if isAutoText && !cfg.HasLogLevel {
		level = slog.LevelWarn
	}
	return newLogger(w, level, isAutoText || cfg.LogFormat == config.LogText)
}

func newLogger(w io.Writer, level slog.Level, asText bool) *slog.Logger {
	if !asText {
		return slog.New(slog.NewJSONHandler(visibleJSON{w}, &slog.HandlerOptions{Level: level}))
	}
	out := &lineWriter{out: w}
	omitBuiltIn := func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(lineHandler{slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: omitBuiltIn}), out})
}

// lineHandler writes a record as "15:04:05 WARN message  key=value". The embedded handler formats and escapes the attributes.
type lineHandler struct {
	slog.Handler
	out *lineWriter
}

// Handle implements slog.Handler.
func (h lineHandler) Handle(ctx context.Context, r slog.Record) error {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	h.out.prefix = fmt.Sprintf("%s %s %s", r.Time.Format(time.TimeOnly), r.Level, escapeInvisible(r.Message, ""))
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h lineHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return lineHandler{h.Handler.WithAttrs(attrs), h.out}
}

// WithGroup implements slog.Handler.
func (h lineHandler) WithGroup(name string) slog.Handler {
	return lineHandler{h.Handler.WithGroup(name), h.out}
}

// lineWriter puts the current record's prefix before its attributes.
type lineWriter struct {
	out    io.Writer
	mu     sync.Mutex // held while a record is handled
	prefix string
}

func (w *lineWriter) Write(attrs []byte) (int, error) {
	line := w.prefix
	if string(attrs) != "\n" {
		line += "  "
	}
	_, err := io.WriteString(w.out, line+string(attrs))
	return len(attrs), err
}
