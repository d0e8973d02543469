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
)

// StatusError is a response with an unexpected HTTP status.
type StatusError struct {
	Status int
	Text   string
}

func (e *StatusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("status %d %.200s", e.Status, e.Text))
}

// CodeError is a JSON-RPC error.
type CodeError struct {
	Code int
	Text string
}

func (e *CodeError) Error() string { return fmt.Sprintf("JSON-RPC error %d: %.200s", e.Code, e.Text) }

// Classify returns the failure class of an error. Reports count failures by class.
func Classify(err error) string {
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
		return fmt.Sprint("JSON-RPC error ", code.Code)
	case errors.As(err, &certificate), errors.As(err, &unknown), strings.Contains(err.Error(), "certificate"):
		return "the certificate is not trusted"
	case errors.As(err, &name):
		return "the name cannot be resolved"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "the connection is refused"
	case errors.As(err, &silent):
		return "no answer to the connection"
	case errors.As(err, &idle), errors.As(err, &reset), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE),
		errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		return "the connection broke off"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return "no answer in time"
	}
	return "something else"
}
