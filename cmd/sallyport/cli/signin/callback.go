package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"
)

// shutdownTimeout is how long the callback server may take to deliver the final page.
const shutdownTimeout = 2 * time.Second

// awaitCode serves the loopback redirect URI until it receives an authorization response, there or from paste. A response with the wrong
// state is rejected and does not end the wait. Neither does the end of the input.
func awaitCode(ctx context.Context, listener net.Listener, paste *Paste, state, issuer string) (code string, err error) {
	type answer struct {
		code string
		err  error
	}
	answers := make(chan answer, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /callback", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if query.Get("state") != state {
			http.Error(w, "This page does not belong to the current sign-in. Use the link that sallyport printed last.", http.StatusBadRequest)
			return
		}
		code, err := parseCallback(query, issuer)
		text := "You are signed in. You can close this page."
		if err != nil {
			text = "You are not signed in: " + err.Error()
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		_, _ = io.WriteString(w, text) // the browser may have disconnected
		select {
		case answers <- answer{code, err}:
		default: // a result was already delivered, so this is a repeated callback
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: requestTime}
	go func() { _ = server.Serve(listener) }() // Shutdown below ends it
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		_ = server.Shutdown(ctx)
	}()
	for {
		select {
		case got := <-answers:
			return got.code, got.err
		case line := <-paste.nextLine():
			if query, ok := paste.accept(line, state, issuer); ok {
				return parseCallback(query, issuer)
			}
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}

// parseCallback validates the authorization response and returns its code (RFC 6749 section 4.1.2, RFC 9207).
func parseCallback(query url.Values, issuer string) (code string, err error) {
	switch {
	case query.Get("iss") != issuer:
		return "", errors.New("the response came from another authorization server")
	case query.Get("error") != "":
		return "", fmt.Errorf("the gateway refused the sign-in: %s", cmp.Or(query.Get("error_description"), query.Get("error")))
	case query.Get("code") == "":
		return "", errors.New("the authorization response has no code")
	}
	return query.Get("code"), nil
}
