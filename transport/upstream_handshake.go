package transport

import (
	"errors"
	"io"
	"net"
)

const handshakeRemedy = "check the firewall and any outbound proxy"

var errHandshakeClosed = errors.New("the other side hung up during the TLS handshake: " + handshakeRemedy)

type handshakeTimeoutError struct{}

func (handshakeTimeoutError) Error() string { return "the TLS handshake timed out: " + handshakeRemedy }

// Timeout makes the enclosing net.OpError a timeout.
func (handshakeTimeoutError) Timeout() bool { return true }

// explainHandshake turns a bare timeout or EOF, with which a request has failed before it had a connection, into a failure to dial. A
// firewall that filters by server name causes both: it accepts the TCP connection, and then drops or ends the handshake. Other errors
// already name their cause.
func explainHandshake(err error) error {
	switch failure, isNetwork := errors.AsType[net.Error](err); {
	case errors.As(err, new(*net.OpError)):
	case isNetwork && failure.Timeout():
		return &net.OpError{Op: "dial", Net: "tcp", Err: handshakeTimeoutError{}}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return &net.OpError{Op: "dial", Net: "tcp", Err: errHandshakeClosed}
	}
	return err
}
