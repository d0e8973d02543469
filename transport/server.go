package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/turn"
)

const (
	// A dead client is detected after quicIdleTimeout or, on HTTP/2, after keepAlive+pingTimeout. A live client responds to keep-alives, so a
	// quiet stream stays open.
	quicIdleTimeout = 30 * time.Second
	keepAlive       = 15 * time.Second
	pingTimeout     = 15 * time.Second

	// uniStreams limits the unidirectional QUIC streams that a client may open. HTTP/3 needs three, but a client may open others to test that
	// servers ignore them (RFC 9114 section 6.2.3).
	uniStreams = 16

	// goAwayLinger is how long a shutdown waits after the last call before it closes HTTP/3 connections. Clients can meanwhile receive the
	// rest of their responses and close the connections themselves, as RFC 9114 section 5.2 recommends.
	goAwayLinger = time.Second

	// hardCloseWait is how long to wait for handlers to return after their connections are closed.
	hardCloseWait = 5 * time.Second

	altSvcMaxAge = 24 * time.Hour
)

// ServerConfig configures a Server.
type ServerConfig struct {
	// Addr is HOST:PORT. Port 0 selects any port that is free for both TCP and UDP.
	Addr    string
	Handler http.Handler
	// GetCertificate is called on every handshake, so that certificates can change.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// GetChallenge is called instead of GetCertificate when an ACME server validates a name by TLS-ALPN-01. It may be nil.
	GetChallenge func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	Limits       Limits
	// Logger receives connection errors. nil discards them.
	Logger *slog.Logger
	// AltPort is the HTTP/3 port advertised in Alt-Svc. 0 means the port of Addr, and a negative value disables the header.
	AltPort int
	// Accepting, if not nil, wraps the TCP listener.
	Accepting func(net.Listener) net.Listener
	// Turns paces handshakes and reads. Requests must take their turns in Handler. It may be nil.
	Turns *turn.Queue
	// ResetKey lets a restarted node send stateless resets (RFC 9000 section 10.3), so that QUIC clients drop their old connections
	// immediately instead of after 30 s. It must be secret and stable across restarts. nil disables resets.
	ResetKey *[32]byte
}

// Server serves one handler over HTTP/3, HTTP/2 and HTTP/1.1 on one port.
type Server struct {
	handler   http.Handler
	turns     *turn.Queue
	altSvc    string
	tcp       net.Listener
	tcpServer *http.Server
	tcpCalls  *callCounter
	accepting func(net.Listener) net.Listener // may be nil
	released  bool                            // Reserve has closed tcp
	open      atomic.Bool
	aborted   context.Context // ends when closeTCP is called
	abort     context.CancelFunc

	udp          *net.UDPConn
	quic         *quic.Transport
	quicListener *quic.Listener
	quicServer   *http3.Server
	quicCalls    *callCounter
	quicServed   chan struct{} // closed when the server has stopped accepting QUIC connections

	mu       sync.Mutex // protects the following
	serving  bool
	stopping bool
}

// Listen binds the sockets. Clients can then connect, but are served only once Serve runs.
func Listen(config ServerConfig) (*Server, error) {
	s, err := bind(config)
	if err != nil {
		return nil, err
	}
	return s, s.Open()
}

// Reserve is like Listen, but the server refuses connections until Open is called. A connection that is accepted and not served would pass
// a load balancer's TCP check, and leave its client waiting.
func Reserve(config ServerConfig) (*Server, error) {
	s, err := bind(config)
	if err != nil {
		return nil, err
	}
	// Keep a TCP port that the system has chosen. No client knows it yet, and the system could give it to another program.
	s.released = !isAnyPort(config.Addr)
	if s.released {
		_ = s.tcp.Close()
	}
	return s, nil
}

// Open lets clients connect after Reserve. It must be called once, before Serve.
func (s *Server) Open() error {
	if s.released {
		tcp, err := net.Listen("tcp", s.tcp.Addr().String())
		if err != nil {
			return fmt.Errorf("listen on %s for HTTP/2 and HTTP/1.1: %w", s.tcp.Addr(), err)
		}
		s.tcp = tcp
	}
	if s.accepting != nil {
		s.tcp = s.accepting(s.tcp)
	}
	s.tcp = newBatchingListener(s.aborted, pacedListener{s.tcp, s.turns})
	s.open.Store(true)
	return nil
}

// refuseUnlessOpen implements quic.Transport.ConnContext.
func (s *Server) refuseUnlessOpen(ctx context.Context, _ *quic.ClientInfo) (context.Context, error) {
	if !s.open.Load() {
		return nil, errors.New("the server is not open yet")
	}
	return ctx, nil
}

func bind(config ServerConfig) (*Server, error) {
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	limits := config.Limits.withDefaults()
	if choose := config.GetCertificate; choose != nil { // quic-go calls it in a goroutine of its own
		config.GetCertificate = func(hello *tls.ClientHelloInfo) (_ *tls.Certificate, err error) {
			defer task.Recover(&err)
			return choose(hello)
		}
	}

	tcp, udp, err := listenBoth(config.Addr)
	if err != nil {
		return nil, err
	}
	s := &Server{
		handler:    task.Handler(config.Handler),
		altSvc:     altSvc(cmp.Or(config.AltPort, tcp.Addr().(*net.TCPAddr).Port)),
		turns:      config.Turns,
		tcp:        tcp,
		accepting:  config.Accepting,
		tcpCalls:   newCallCounter(),
		udp:        udp,
		quicCalls:  newCallCounter(),
		quicServed: make(chan struct{}),
	}
	s.aborted, s.abort = context.WithCancel(context.Background())
	s.tcpServer = newTCPServer(s.serveTCP, config, limits)
	s.quicServer = newQUICServer(s.serveQUIC, config, limits)

	limiter := &handshakeLimiter{perSecond: limits.HandshakesPerSecond, now: time.Now}
	s.quic = &quic.Transport{
		Conn:                udp,
		VerifySourceAddress: limiter.exceeded,
		ConnContext:         s.refuseUnlessOpen,
		StatelessResetKey:   (*quic.StatelessResetKey)(config.ResetKey),
	}
	// Do not use ListenEarly: an attacker could replay a request that was sent as 0-RTT data.
	s.quicListener, err = s.quic.Listen(quicTLSConfig(config, limits), quicConfig(limits))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on %s for HTTP/3: %w", config.Addr, err), tcp.Close(), udp.Close())
	}
	return s, nil
}

// altSvc returns the Alt-Svc header value that advertises HTTP/3 (RFC 7838), or "" if port is negative.
func altSvc(port int) string {
	if port < 0 {
		return ""
	}
	return fmt.Sprintf(`h3=":%d"; ma=%d`, port, int(altSvcMaxAge.Seconds()))
}

func quicTLSConfig(config ServerConfig, limits Limits) *tls.Config {
	return http3.ConfigureTLSConfig(&tls.Config{
		GetCertificate: config.GetCertificate,
		MinVersion:     tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (_ *tls.Config, err error) {
			defer task.Recover(&err)
			return nil, awaitHandshakeTurn(config.Turns, hello, limits.HandshakeTimeout)
		},
	})
}

func quicConfig(limits Limits) *quic.Config {
	return withUploadWindows(clientWindow, withSmallPackets(&quic.Config{
		HandshakeIdleTimeout:  limits.HandshakeTimeout,
		MaxIdleTimeout:        quicIdleTimeout,
		KeepAlivePeriod:       keepAlive,
		MaxIncomingStreams:    int64(limits.ConcurrentStreams),
		MaxIncomingUniStreams: uniStreams,
	}))
}

func newQUICServer(handle http.HandlerFunc, config ServerConfig, limits Limits) *http3.Server {
	server := &http3.Server{
		Handler:        handle,
		MaxHeaderBytes: limits.HeaderBytes,
		IdleTimeout:    limits.IdleTimeout,
		ConnContext:    quicContext,
		// Drop records below level Warn, in which quic-go logs full request URIs.
		Logger: slog.New(warnHandler{config.Logger.Handler()}),
	}
	tuneQUICUploads(server)
	server.Handler = &grownStack{server.Handler}
	return server
}

func newTCPServer(handle http.HandlerFunc, config ServerConfig, limits Limits) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	server := &http.Server{
		Handler: handle,
		TLSConfig: &tls.Config{
			GetCertificate: config.GetCertificate,
			MinVersion:     tls.VersionTLS12,
			GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				if err := awaitHandshakeTurn(config.Turns, hello, limits.ReadHeaderTimeout); err != nil {
					return nil, err
				}
				enableBatching(hello)
				return challengeConfig(hello, config.GetChallenge), nil
			},
		},
		MaxHeaderBytes:    limits.HeaderBytes,
		ReadHeaderTimeout: limits.ReadHeaderTimeout,
		IdleTimeout:       limits.IdleTimeout,
		Protocols:         protocols,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return withPacedConn(tcpContext(ctx, conn), conn)
		},
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: limits.ConcurrentStreams,
			SendPingTimeout:      keepAlive,
			PingTimeout:          pingTimeout,
		},
		ErrorLog: newErrorLog(config.Logger),
	}
	TuneUploads(server)
	server.Handler = &grownStack{server.Handler}
	return server
}

// Addr returns the listen address, which is the same for TCP and UDP.
func (s *Server) Addr() net.Addr { return s.tcp.Addr() }

// Serve serves clients until Shutdown is called, and then returns nil immediately. Calls may still be running, so wait for Shutdown to
// return. Serve must be called once. If either socket fails, it closes both and returns the error.
func (s *Server) Serve() error {
	s.mu.Lock()
	stopping := s.stopping
	s.serving = !stopping
	s.mu.Unlock()
	if stopping {
		return nil
	}

	failed := make(chan error, 2)
	task.Go(func() {
		defer close(s.quicServed)
		failed <- task.Run(func() error { return s.quicServer.ServeListener(s.quicListener) })
	})
	task.Go(func() { failed <- task.Run(func() error { return s.tcpServer.ServeTLS(s.tcp, "", "") }) })

	err := <-failed
	if errors.Is(err, http.ErrServerClosed) {
		<-failed
		return nil
	}
	s.closeHard()
	<-failed
	return fmt.Errorf("serve on %s: %w", s.Addr(), err)
}

// Shutdown stops accepting connections, sends GOAWAY, and waits for the calls in flight. If ctx is done first, it closes the remaining
// connections, which cancels their requests, and returns an error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.stopping = true
	serving := s.serving
	s.mu.Unlock()

	// Release the sockets on every return path.
	defer s.closeHard()
	drained := make(chan int64, 1)
	task.Go(func() { drained <- s.drain(ctx, serving) })
	var cutOff int64
	select {
	case cutOff = <-drained:
	case <-ctx.Done():
		select {
		case cutOff = <-drained:
		case <-time.After(hardCloseWait):
			return fmt.Errorf("shut down %s: %d calls are still running although their connections are closed: %w", s.Addr(), s.CallsInFlight(),
				ctx.Err())
		}
	}
	if cutOff > 0 {
		return fmt.Errorf("shut down %s: %d calls were cut off: %w", s.Addr(), cutOff, ctx.Err())
	}
	return nil
}

// drain waits until every call has ended, and returns how many were cut off because ctx was done.
func (s *Server) drain(ctx context.Context, serving bool) (cutOff int64) {
	var both task.Background
	var tcp, quic int64
	both.Go(func() {
		if s.drainTCP(ctx) != nil {
			tcp = s.tcpCalls.inFlight.Load()
			s.closeTCP()
		}
		_ = s.tcpCalls.wait(context.Background())
	})
	both.Go(func() {
		_ = s.quicListener.Close()
		if serving {
			// Wait for the accept loop: http3.Server loses track of a connection that it accepts while its Shutdown is starting.
			<-s.quicServed
		}
		quic = s.drainQUIC(ctx)
	})
	both.Wait()
	return tcp + quic
}

// drainTCP repeats the shutdown, because net/http sends GOAWAY only to the HTTP/2 connections that exist when it begins. One that was still
// in its TLS handshake would stay open until ctx is done.
func (s *Server) drainTCP(ctx context.Context) error {
	for {
		round, cancel := context.WithTimeout(ctx, time.Second)
		err := s.tcpServer.Shutdown(round)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

// drainQUIC shuts down the HTTP/3 server and returns how many calls were cut off. http3.Server waits for clients to close their
// connections, even idle ones, so drainQUIC closes any that remain goAwayLinger after the last call.
func (s *Server) drainQUIC(ctx context.Context) (cutOff int64) {
	closing, closeAll := context.WithCancel(context.WithoutCancel(ctx))
	waited := make(chan struct{})
	ctx, stop := context.WithCancel(ctx)
	task.Go(func() {
		defer close(waited)
		defer closeAll()
		for again := true; again; again = s.quicCalls.inFlight.Load() > 0 { // wait again if another call arrived during goAwayLinger
			if s.quicCalls.wait(ctx) != nil {
				cutOff = s.quicCalls.inFlight.Load()
				return
			}
			select {
			case <-time.After(goAwayLinger):
			case <-ctx.Done():
			}
		}
	})
	// Ignore the error. It can only be the context's, and by then Shutdown has closed the connections and waited for the handlers.
	_ = s.quicServer.Shutdown(closing)
	stop()
	<-waited
	return cutOff
}

// CallsInFlight returns the number of calls being served.
func (s *Server) CallsInFlight() int64 {
	return s.tcpCalls.inFlight.Load() + s.quicCalls.inFlight.Load()
}

// closeTCP closes the TCP connections without waiting for clients to read.
func (s *Server) closeTCP() {
	s.abort()
	_ = s.tcpServer.Close()
}

// closeHard closes every socket and connection without notifying QUIC clients. It may be called more than once.
func (s *Server) closeHard() {
	s.closeTCP()
	_ = s.tcp.Close() // tcpServer closes the listener only if Serve has run
	_ = s.quicListener.Close()
	_ = s.quic.Close()
	_ = s.udp.Close()
}
