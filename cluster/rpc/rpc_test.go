package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
)

var (
	errGone  = errors.New("gone")
	errLater = errors.New("later")
)

// full is a sample "disk full" error, for checking that only the exported fields of an error are sent over RPC.
type full struct {
	Disk   string
	secret string
}

func (e *full) Error() string { return "disk " + e.Disk + " is full of " + e.secret }

func protocols() map[string]Protocol {
	known := []Known{
		Is("gone", http.StatusNotFound, errGone), Is("later", http.StatusServiceUnavailable, errLater),
		As[*full]("full", http.StatusServiceUnavailable),
	}
	return map[string]Protocol{"CBOR": {CBOR(), known}, "JSON": {JSON(), known}}
}

// direct is an http.RoundTripper that calls a handler without a network.
type direct struct{ http.Handler }

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestErrorsStillMatchWithIsAndAsAfterAnRPC(t *testing.T) {
	for name, p := range protocols() {
		t.Run(name, func(t *testing.T) {
			for _, c := range []struct {
				err  error
				is   []error
				disk string
			}{
				{errors.New("something else"), nil, ""},
				{fmt.Errorf("the record is %w", errGone), []error{errGone}, ""},
				{fmt.Errorf("%w: %w", errLater, errGone), []error{errGone, errLater}, ""},
				{fmt.Errorf("%w: %w", errLater, &full{"sda", "secrets"}), []error{errLater}, "sda"},
			} {
				answer := Handler(p, func(context.Context, string) (int, error) { return 0, c.err })
				_, err := Ask[int](t.Context(), direct{answer}, p, "a", "/x", "question")
				if err == nil || err.Error() != c.err.Error() {
					t.Fatalf("the error %q arrived as %v, want the same text", c.err, err)
				}
				for _, known := range []error{errGone, errLater} {
					if errors.Is(err, known) != errors.Is(c.err, known) {
						t.Errorf("errors.Is(%q, %q) differs between sender and receiver", c.err, known)
					}
				}
				var f *full
				if found := errors.As(err, &f); found != (c.disk != "") || (found && (f.Disk != c.disk || f.secret != "")) {
					t.Errorf("the error %q arrived with the details %+v, want its disk and no unexported field", c.err, f)
				}
			}
		})
	}
}

func TestRPCRequestAndResponseValuesArriveUnchanged(t *testing.T) {
	for name, p := range protocols() {
		double := Handler(p, func(_ context.Context, n int) (int, error) { return 2 * n, nil })
		if n, err := Ask[int](t.Context(), direct{double}, p, "a", "/x", 21); n != 42 || err != nil {
			t.Errorf("%s: got %d, %v, want 42", name, n, err)
		}
		raw := Handler(p, func(_ context.Context, in []byte) ([]byte, error) { return append(in, '!'), nil })
		if out, err := Ask[[]byte](t.Context(), direct{raw}, p, "a", "/x", []byte("as it is")); string(out) != "as it is!" || err != nil {
			t.Errorf("%s: got %q, %v, want the bytes unchanged plus !", name, out, err)
		}
		quiet := Handler(p, func(context.Context, struct{}) (struct{}, error) { return struct{}{}, nil })
		if _, err := Ask[struct{}](t.Context(), direct{quiet}, p, "a", "/x", struct{}{}); err != nil {
			t.Errorf("%s: a request without a value failed: %v", name, err)
		}
		if _, err := Ask[int](t.Context(), direct{double}, p, "a", "/x", "no number"); err == nil ||
			!strings.Contains(err.Error(), "incompatible version") {
			t.Errorf("%s: a request of the wrong type = %v, want a report of an incompatible version", name, err)
		}
	}
}

// Nodes of Sallyport's first release report an RPC error with only an HTTP status or a single error code. Both forms must still be decoded.
func TestRPCErrorResponsesOfTheFirstReleaseAreDecoded(t *testing.T) {
	one, err := cbor.Marshal(map[int]string{1: "gone", 2: "the record is gone"})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		protocol string
		status   int
		body     string
		is       error
		says     string
	}{
		"status":          {"JSON", http.StatusNotFound, "", errGone, "status 404"},
		"status of many":  {"JSON", http.StatusServiceUnavailable, "", nil, "status 503"},
		"one code":        {"CBOR", http.StatusConflict, string(one), errGone, "the record is gone"},
		"no sallyport":    {"JSON", http.StatusBadGateway, "<html>", nil, "status 502"},
		"cut off in CBOR": {"CBOR", http.StatusConflict, string(one[:5]), nil, "status 409"},
	} {
		answer := &http.Response{StatusCode: c.status, Body: io.NopCloser(strings.NewReader(c.body))}
		_, err := Answer[int](protocols()[c.protocol], answer)
		if err == nil || !strings.Contains(err.Error(), c.says) || errors.Is(err, errGone) != (c.is == errGone) || errors.Is(err, errLater) {
			t.Errorf("%s: got error %v, want one that contains %q and wraps only %v", name, err, c.says, c.is)
		}
	}
}

func TestOversizedRPCMessagesAreRefused(t *testing.T) {
	var text string
	for size, good := range map[int]bool{MaxMessage - 5: true, MaxMessage: false} {
		data, err := cbor.Marshal(strings.Repeat("x", size))
		if err != nil {
			t.Fatal(err)
		}
		err = protocols()["CBOR"].Read(bytes.NewReader(data), &text)
		if (err == nil) != good || (!good && !strings.Contains(err.Error(), "more than")) {
			t.Errorf("a message of %d bytes: err = %v, want accepted = %v", len(data), err, good)
		}
	}
}

// FuzzFault fuzzes the decoding of error responses from other nodes.
func FuzzFault(f *testing.F) {
	for _, p := range protocols() {
		_, body := p.encodeError(fmt.Errorf("%w: %w", errGone, &full{Disk: "sda"}))
		f.Add(http.StatusConflict, body)
	}
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		for _, p := range protocols() {
			err := p.errorOf(&http.Response{StatusCode: status, Body: io.NopCloser(bytes.NewReader(body))})
			var held *full
			if err == nil || err.Error() == "" || (errors.As(err, &held) && held == nil) {
				t.Fatalf("status %d with body %q gave %v, want a usable error", status, body, err)
			}
		}
	})
}
