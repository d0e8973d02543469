package bridge

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
)

// unsentError marks a request that cannot have run, because no byte of it was sent.
type unsentError struct{ cause error }

func (e *unsentError) Error() string { return e.cause.Error() }

func (e *unsentError) Unwrap() error { return e.cause }

// connTrace records whether a request obtained a connection. Each GetConn resets it: a transport asks for another connection only if the
// request was not sent on the previous one, or the server reported it as unprocessed.
type connTrace struct{ asked, got atomic.Bool }

func (t *connTrace) in(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) {
			t.asked.Store(true)
			t.got.Store(false)
		},
		GotConn: func(httptrace.GotConnInfo) { t.got.Store(true) },
	})
}

// noConnection reports whether the request never obtained a connection. It is false for a transport that does not support httptrace.
func (t *connTrace) noConnection() bool { return t.asked.Load() && !t.got.Load() }

// noConnection reports whether err proves that the request was not sent: a DNS, dial or certificate failure. This also covers a request
// that first got an already closed connection and then could not dial another. If err joins several attempts, the first error decides.
// transport.Client puts its last attempt first, and makes a further attempt only if the previous one was not sent.
func noConnection(err error) bool {
	for err != nil {
		switch cause := err.(type) { // not errors.As, which would match any of the joined errors instead of the first
		case *net.OpError:
			return cause.Op == "dial"
		case *net.DNSError, *tls.CertificateVerificationError:
			return true
		case interface{ Unwrap() []error }:
			attempts := cause.Unwrap()
			if len(attempts) == 0 {
				return false
			}
			err = attempts[0]
		default:
			err = errors.Unwrap(err)
		}
	}
	return false
}
