package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

// burst is work that many clients bring to a node at the same moment.
type burst struct {
	name      string
	perClient int
	// prepare does the work that precedes the burst. Its connections stay open until the context ends.
	prepare func(*sender, context.Context) (send func(), _ error)
}

// bursts has the editors last, because their sessions at the upstreams end during the following half minute.
func bursts() []burst {
	return []burst{
		{"tls", 4, (*sender).prepareTLS},
		{"h3", 2, (*sender).prepareQUIC},
		{"redacted", 1, (*sender).prepareResults},
		{"lists", 1, (*sender).prepareLists},
		{"distant", 1, (*sender).prepareDistantLists},
		{"editors", 1, (*sender).prepareEditors},
	}
}

// sender sends one burst.
type sender struct {
	failureCounts
	cluster *busyCluster
	leader  *peer.Gateway
	count   int
	running sync.WaitGroup // work that ends with the context
}

func (s *sender) address() string { return strings.TrimPrefix(s.leader.Origin, "https://") }

func (s *sender) balancer() *editor.Balancer {
	return editor.NewBalancer(s.leader.Roots, s.cluster.nodes[0].Origin).To(s.leader.Origin)
}

func (s *sender) tlsConfig(protocol string) *tls.Config {
	return &tls.Config{RootCAs: s.leader.Roots, ServerName: "127.0.0.1", NextProtos: []string{protocol}}
}

// atOnce returns a function that runs do for all parts of the burst concurrently.
func (s *sender) atOnce(do func(i int) error) (send func()) {
	return func() {
		var parts sync.WaitGroup
		for i := range s.count {
			parts.Go(func() { s.noteFailure(do(i)) })
		}
		parts.Wait()
	}
}

// prepareTLS holds each ClientHello back until all have been computed. Otherwise they would arrive no faster than a node answers them.
func (s *sender) prepareTLS(ctx context.Context) (func(), error) {
	var computing sync.WaitGroup
	computing.Add(s.count)
	return s.atOnce(func(int) error {
		arrive := sync.OnceFunc(computing.Done)
		defer arrive()
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.address())
		if err != nil {
			return err
		}
		defer conn.Close()
		held := heldConn{conn, func() {
			arrive()
			computing.Wait()
		}}
		return tls.Client(held, s.tlsConfig("h2")).HandshakeContext(ctx)
	}), nil
}

// heldConn calls wait before each write.
type heldConn struct {
	net.Conn
	wait func()
}

func (c heldConn) Write(p []byte) (int, error) {
	c.wait()
	return c.Conn.Write(p)
}

func (s *sender) prepareQUIC(ctx context.Context) (func(), error) {
	return s.atOnce(func(int) error {
		conn, err := quic.DialAddr(ctx, s.address(), s.tlsConfig(http3.NextProtoH3), &quic.Config{HandshakeIdleTimeout: burstPatience / 10})
		if err != nil {
			return err
		}
		return conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
	}), nil
}

func (s *sender) prepareResults(ctx context.Context) (func(), error) {
	request := workload{shape: corpus.Records, bytes: large, framing: peer.AsEvent}.scenario(0).request
	request.Tool = peer.RedactedUpstream + "__" + request.Tool
	request.Encoding = load.Identity
	return s.prepareRequests(ctx, "/mcp", request)
}

func (s *sender) prepareLists(ctx context.Context) (func(), error) {
	const upstream = 9 // it has 100 tools, and lets a node cache them
	request := load.Request{Method: "tools/list", Bytes: large / 2, Encoding: load.Identity}
	return s.prepareRequests(ctx, "/mcp/"+peer.OfficeUpstream(upstream), request)
}

// prepareDistantLists asks /mcp for the 600 tools of every fourth upstream. A node would fetch the others' again for a repeated list.
func (s *sender) prepareDistantLists(ctx context.Context) (func(), error) {
	var cached []string
	for i := 1; i < busyOffice().Upstreams; i += 4 {
		cached = append(cached, peer.OfficeUpstream(i))
	}
	request := load.Request{Method: "tools/list", Bytes: large, Encoding: load.Gzip}
	return s.prepareRequests(ctx, "/mcp?upstreams="+strings.Join(cached, ","), request)
}

// prepareRequests has each of the regulars connect and send the request once.
func (s *sender) prepareRequests(ctx context.Context, path string, request load.Request) (func(), error) {
	network := s.balancer().Transport()
	defer network.CloseIdleConnections()
	var conns []load.Conn
	for _, person := range s.cluster.regulars {
		token, err := person.Token(ctx, network)
		if err != nil {
			return nil, err
		}
		target := load.Target{URL: s.leader.Origin + path, Token: token, Roots: s.leader.Roots, Protocol: "h2"}
		conn, err := load.Open(ctx, target, request)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, conn.Close)
		if err := conn.Do(ctx); err != nil {
			return nil, fmt.Errorf("a request before the burst: %w", err)
		}
		conns = append(conns, conn)
	}
	return s.atOnce(func(i int) error { return conns[i%len(conns)].Do(ctx) }), s.awaitIdle(ctx)
}

// prepareEditors starts an editor in each era first, so that the node has the lists that people share.
func (s *sender) prepareEditors(ctx context.Context) (func(), error) {
	start := func(people ...*editor.SignIn) error {
		editors := make([]*editor.Editor, len(people))
		for i, person := range people {
			editors[i] = editor.New(editor.Config{
				Balancer: s.balancer(), SignIn: person, IsModern: i%2 == 0, Tools: busyOffice().Tools(),
				OnList: s.noteFailure, OnError: s.noteFailure,
			})
			s.running.Go(func() { editors[i].Run(ctx, func() {}) })
		}
		return awaitReady(ctx, editors, nil)
	}
	regular := s.cluster.regulars[0]
	if err := start(regular, regular); err != nil {
		return nil, fmt.Errorf("an editor before the burst: %w (%v)", err, s.verdict())
	}
	return func() { s.noteFailure(start(s.cluster.newcomers...)) }, s.awaitIdle(ctx)
}

func (s *sender) awaitIdle(ctx context.Context) error {
	return awaitIdle(ctx, server{usage: s.leader.Usage})
}
