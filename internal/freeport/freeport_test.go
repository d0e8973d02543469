package freeport

import (
	"io"
	"net"
	"testing"
)

func mustReserve(t *testing.T) *Reservation {
	t.Helper()
	r, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Release() })
	return r
}

// Ports are chosen at random. If Reserve did not exclude those already reserved, 500 choices would almost certainly include a duplicate.
func TestReservedPortIsNotHandedOutAgainEvenWithoutAListener(t *testing.T) {
	isReserved := map[string]bool{}
	for range 500 {
		addr := mustReserve(t).Addr
		if isReserved[addr] {
			t.Fatalf("%s was reserved twice", addr)
		}
		isReserved[addr] = true
	}
}

func TestPortWithAListenerIsNotFree(t *testing.T) {
	for network, listen := range map[string]func(addr string) (io.Closer, error){
		"tcp": func(addr string) (io.Closer, error) { return net.Listen("tcp", addr) },
		"udp": func(addr string) (io.Closer, error) { return net.ListenPacket("udp", addr) },
	} {
		addr := mustReserve(t).Addr
		listener, err := listen(addr)
		if err != nil {
			t.Fatalf("listen on the reserved address with %s: %v", network, err)
		}
		if checkFree(addr) == nil {
			t.Errorf("%s counts as free although it has a %s listener", addr, network)
		}
		_ = listener.Close()
	}
}
