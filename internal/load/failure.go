package load

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/quic-go/quic-go"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/transport"
)

// The text of each of these failures is also its class.
var (
	errTool       = errors.New("the tool reports an error")
	errInput      = errors.New("the call asks for input")
	errNoResponse = errors.New("no JSON-RPC response")
	errTimeout    = errors.New("no answer in time")
	errAbandoned  = errors.New("no answer before the interrupt")
)

// StatusError is a response with an unexpected HTTP status.
type StatusError struct {
	Status int
	Text   string
}

func (e *StatusError) Error() string {
	return strings.TrimRight(fmt.Sprintf("status %d: %.200s", e.Status, e.Text), ": \r\n")
}

// CodeError is a JSON-RPC error, or a failure that the gateway has put into a result.
type CodeError struct {
	Code int
	Text string
}

func (e *CodeError) Error() string { return fmt.Sprintf("error %d: %.1000s", e.Code, e.Text) }

func (e *CodeError) class() string {
	switch e.Code {
	case mcp.CodeDenied:
		return "denied (1001)"
	case mcp.CodeStale:
		return "the node is stale (1002)"
	case mcp.CodeUpstream:
		return "the server failed (1003)"
	case mcp.CodeConnectNeeded, mcp.CodeElicitationNeeded:
		return fmt.Sprintf("the user must open a link (%d)", e.Code)
	case mcp.CodeLimited:
		return "a limit is reached (1005)"
	case mcp.CodeRedaction:
		return "withheld by a redaction (1006)"
	}
	return fmt.Sprint("JSON-RPC error ", e.Code)
}

// Classify returns the failure class of an error. Reports count failures by class.
func Classify(err error) string {
	for _, class := range []error{errTool, errInput, errNoResponse, errTimeout, errAbandoned} {
		if errors.Is(err, class) {
			return class.Error()
		}
	}
	var status *StatusError
	var code *CodeError
	var certificate *tls.CertificateVerificationError
	var unknown x509.UnknownAuthorityError
	var idle *quic.IdleTimeoutError
	var silent *quic.HandshakeTimeoutError
	var timeout net.Error
	var reset *quic.StatelessResetError
	var name *net.DNSError
	switch {
	case errors.As(err, &status) && status.Status == 401:
		return "the token is refused (401)"
	case errors.As(err, &status):
		return fmt.Sprint("status ", status.Status)
	case errors.As(err, &code):
		return code.class()
	case errors.As(err, &certificate), errors.As(err, &unknown), strings.Contains(err.Error(), "certificate"):
		return "the certificate is not trusted"
	case errors.As(err, &name):
		return "the name cannot be resolved"
	case transport.IsRefused(err):
		return "the connection is refused"
	case errors.As(err, &silent):
		return "no answer to the connection"
	case errors.As(err, &idle), errors.As(err, &reset), transport.IsReset(err), errors.Is(err, syscall.EPIPE),
		errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		return "the connection broke off"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return errTimeout.Error()
	}
	return "something else"
}
