package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
)

// UnreachableError is the failure of a request that got no response from a node.
type UnreachableError struct {
	Address string
	Err     error
}

// Error leaves out the steps that lead to the cause, such as "dial tcp ADDRESS: connect:". It keeps those that name a proxy.
func (e *UnreachableError) Error() string {
	cause := e.Err
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](cause); ok {
		cause = untrusted.Err
	} else if op, ok := errors.AsType[*net.OpError](cause); ok && op.Op == "dial" {
		cause = op.Err
		if call, ok := errors.AsType[*os.SyscallError](cause); ok {
			cause = call.Err
		}
	}
	return fmt.Sprintf("cannot reach the node at %s (%v)", e.Address, cause)
}

// Unwrap returns the transport's error.
func (e *UnreachableError) Unwrap() error { return e.Err }
