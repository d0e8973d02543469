package transport

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func TestSocketErrorsOfUnixAndWindowsAreRecognized(t *testing.T) {
	for code, want := range map[syscall.Errno]struct{ refused, reset bool }{
		syscall.ECONNREFUSED: {refused: true}, 10061: {refused: true},
		syscall.ECONNRESET: {reset: true}, 10054: {reset: true}, 10053: {reset: true},
		syscall.ETIMEDOUT: {}, 10060: {},
	} {
		err := &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", code)}
		if IsRefused(err) != want.refused || IsReset(err) != want.reset {
			t.Errorf("error %d: refused is %t and reset is %t, want %+v", code, IsRefused(err), IsReset(err), want)
		}
	}
}
