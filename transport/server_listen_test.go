package transport

import (
	"errors"
	"net"
	"net/http"
	"syscall"
	"testing"
)

func TestServerWithAReservedPortRefusesConnectionsUntilOpenIsCalled(t *testing.T) {
	pair := newTestPair(t, "node")
	config := ServerConfig{Handler: http.NotFoundHandler(), GetCertificate: pair.always(t)}
	var s *Server
	// Find a free port below the ephemeral range. The port is unbound for a while during the test, and the kernel could give an
	// ephemeral one to another socket.
	for port := 9000; s == nil; port++ {
		config.Addr = (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}).String()
		var err error
		if s, err = Reserve(config); err != nil && !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
	defer s.closeHard()
	client := NewClient(ClientConfig{RootCAs: pair.pool(t)})
	defer client.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+config.Addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.RoundTrip(r); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("before Open, got %v, want a refused connection", err)
	}
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", config.Addr)
	if err != nil {
		t.Fatalf("after Open, got %v, want a connection", err)
	}
	_ = conn.Close()
}
