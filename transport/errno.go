package transport

import (
	"errors"
	"syscall"
)

// Winsock has its own error codes, which do not match syscall.ECONNREFUSED and the like on Windows. No other system uses these numbers.
const (
	winsockAborted = syscall.Errno(10053) // WSAECONNABORTED, which a read returns if the peer answered an earlier write with a reset
	winsockReset   = syscall.Errno(10054) // WSAECONNRESET
	winsockRefused = syscall.Errno(10061) // WSAECONNREFUSED
)

// IsRefused reports whether a connection failed because nothing listens at the port.
func IsRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, winsockRefused)
}

// IsReset reports whether the peer has reset a connection.
func IsReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, winsockReset) || errors.Is(err, winsockAborted)
}
