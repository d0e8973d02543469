package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// ErrNotSent means that no connection was established, so the request had no effect.
var ErrNotSent = errors.New("the request was not sent")

// connectAttempts is how often a request is tried. A load balancer that picks among three nodes at random, of which one is down, fails that
// often in a row for less than one request in five hundred.
const connectAttempts = 6

// RetryUnsent returns a transport that repeats a request for which next got no connection. A name or a load balancer may lead to a node
// that is down, and the next connection to one that is up. A request that may have been sent is never repeated. next must call
// httptrace.ClientTrace.GotConn, as the transports of net/http and quic-go do.
func RetryUnsent(next http.RoundTripper) http.RoundTripper { return unsentRetrier{next} }

type unsentRetrier struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t unsentRetrier) RoundTrip(original *http.Request) (*http.Response, error) {
	var connected atomic.Bool
	ctx := httptrace.WithClientTrace(original.Context(), &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	backoff := retry.Backoff{Min: 25 * time.Millisecond, Max: 200 * time.Millisecond}
	r := original.WithContext(ctx)
	for attempt := 1; ; attempt++ {
		resp, err := t.next.RoundTrip(r)
		if err == nil || connected.Load() {
			return resp, err
		}
		canReplay := r.Body == nil || r.Body == http.NoBody || r.GetBody != nil
		if attempt == connectAttempts || !canReplay || isPermanent(err) || backoff.Wait(ctx) != nil {
			return nil, notSentError{err}
		}
		if r = original.WithContext(ctx); r.GetBody != nil {
			r.Body, err = r.GetBody()
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
			}
		}
	}
}

// isPermanent reports whether a connection failed because of a wrong address or CA, which another attempt would not change.
func isPermanent(err error) bool {
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, isNotTLS := errors.AsType[tls.RecordHeaderError](err)
	lookup, isLookup := errors.AsType[*net.DNSError](err)
	return isUntrusted || isNotTLS || (isLookup && lookup.IsNotFound)
}

// notSentError matches ErrNotSent, and keeps the text of its cause.
type notSentError struct{ error }

func (e notSentError) Unwrap() []error { return []error{e.error, ErrNotSent} }
