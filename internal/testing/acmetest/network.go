package acmetest

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// Route sends validations of a name to an address. Names without a route do not resolve.
func (s *Server) Route(name, address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.routes[name] = address
}

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// resolve starts the DNS server and returns its address.
func (s *Server) resolve(t *testing.T) string {
	server := &dns.Server{Listener: listen(t), Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		s.mu.Lock()
		defer s.mu.Unlock()
		reply, q := new(dns.Msg).SetReply(query), query.Question[0]
		if address := s.routes[strings.TrimSuffix(q.Name, ".")]; address != "" && q.Qtype == dns.TypeA {
			s.resolved = address
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(127, 0, 0, 1)}}
		}
		_ = w.WriteMsg(reply)
	})}
	go func() { _ = server.ActivateAndServe() }()
	return server.Listener.Addr().String()
}

// balance starts the load balancer and returns its port. It forwards to the address of the last DNS query, which works because names are
// validated one at a time.
func (s *Server) balance(t *testing.T) int {
	ln := listen(t)
	go func() {
		for in, err := ln.Accept(); err == nil; in, err = ln.Accept() {
			s.mu.Lock()
			go forward(in, s.resolved)
			s.mu.Unlock()
		}
	}()
	return ln.Addr().(*net.TCPAddr).Port
}

func forward(in net.Conn, address string) {
	defer in.Close()
	out, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer out.Close()
		_, _ = io.Copy(out, in)
	}()
	_, _ = io.Copy(in, out)
}
