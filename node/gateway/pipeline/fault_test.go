package pipeline

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type maskedError struct{ error }

func (maskedError) Error() string   { return "masked" }
func (e maskedError) Unwrap() error { return e.error }

func TestFailureNamesItsUpstreamOnceAndHidesAddressesFromTheCaller(t *testing.T) {
	refused := &net.OpError{
		Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 443},
		Err: os.NewSyscallError("connect", errors.New("connection refused")),
	}
	for _, test := range []struct {
		cause          error
		told, recorded string // recorded is empty if it is the same
	}{
		{ErrNoReply, "billing ended its response without a result", ""},
		{Throttled{NewFault("is busy"), time.Second}, "billing is busy; the server asks you to wait 1s before the next request", ""},
		{AlreadyNamed(errors.New("billing has no key")), "billing has no key", ""},
		{maskedError{NewFault("sent a secret")}, "the request to billing failed: masked", ""},
		{
			Outage{refused},
			"billing cannot be reached (connection refused)",
			"billing cannot be reached (dial tcp 192.0.2.1:443: connect: connection refused)",
		},
		{
			&net.DNSError{Name: "billing.internal", Err: "no such host"},
			"billing cannot be reached (its name cannot be resolved)",
			"billing cannot be reached (lookup billing.internal: no such host)",
		},
		{
			&net.OpError{Op: "proxyconnect", Err: refused},
			"billing gave no result, because the connection failed (connection refused)",
			"billing gave no result, because the connection failed (proxyconnect: dial tcp 192.0.2.1:443: connect: connection refused)",
		},
	} {
		if test.recorded == "" {
			test.recorded = test.told
		}
		got := describe(&Request{Upstream: &raftfsm.Upstream{Name: "billing"}}, test.cause)
		if got.Message != test.told || got.Err.Error() != test.recorded {
			t.Errorf("the caller gets %q and the audit log %q, want %q and %q", got.Message, got.Err, test.told, test.recorded)
		}
		if !errors.Is(got, test.cause) {
			t.Errorf("the failure %q does not match its cause", got)
		}
	}
}
