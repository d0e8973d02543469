package export

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	// refusalWait is how long a connection must stay open after a write, in addition to the network's delay. A server can refuse a client
	// certificate only after the client has finished its side of the handshake and has begun to write.
	refusalWait = 500 * time.Millisecond
	// syslogConfirmInterval bounds the records that are sent again when a busy connection fails.
	syslogConfirmInterval = 10 * time.Second
)

// syslog is a sink that sends RFC 5424 messages. TCP and TLS use a length prefix (RFC 6587 section 3.4.1, RFC 5425). UDP uses one datagram
// per record.
//
// Syslog has no acknowledgements, so the end of the connection serves as one: the node closes its side, and the server sees that only after
// it has read every message (RFC 5425 section 4.4). A server that closes first, or resets the connection, may have dropped messages.
type syslog struct {
	scheme, address, node string
	tls                   tlsFiles
	refusalWait           time.Duration

	conn             net.Conn   // nil before the first send, and after confirm or close
	ended            chan error // receives the error that ends reading from conn: nil if the server closed it in order
	wantsCertificate bool       // the server asked for a client certificate
	delay            time.Duration
	lastWrite        time.Time

	longest int // the length of the longest record that was written to conn
	suspect int // the length from which records are sent alone, or 0; see diagnose
}

func newSyslog(u *url.URL, node string, log *slog.Logger) (*syslog, error) {
	s := &syslog{scheme: strings.TrimPrefix(u.Scheme, "syslog+"), address: u.Host, node: node, refusalWait: refusalWait}
	if u.Port() == "" {
		port := map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}[s.scheme]
		s.address = net.JoinHostPort(u.Hostname(), port)
	}
	if u.Hostname() == "" {
		return nil, errors.New("the address needs a host, as in syslog+tls://logs.example:6514")
	}
	query := u.Query()
	for name := range query {
		if s.scheme != "tls" || (name != "ca" && name != "cert" && name != "key") {
			log.Warn("the audit export ignores a parameter: only syslog+tls has parameters, which are ca, cert and key", "parameter", name)
			query.Del(name)
		}
	}
	s.tls = tlsFiles{ca: query.Get("ca"), cert: query.Get("cert"), key: query.Get("key")}
	_, err := s.tls.load()
	return s, err
}

// priority encodes facility 13 (log audit) and severity 6 (informational).
const priority = 13*8 + 6

// message formats an audit line as an RFC 5424 message.
func (s *syslog) message(line []byte) []byte {
	var r audit.Record
	_ = json.Unmarshal(line, &r) // the line is valid JSON; a failure only loses the timestamp
	head := fmt.Sprintf("<%d>1 %s %s sallyport - %s - ", priority, r.Time.UTC().Format("2006-01-02T15:04:05.999999Z"), s.node, r.Kind)
	return append([]byte(head), line...)
}

func (s *syslog) send(ctx context.Context, lines [][]byte) ([]rejection, error) {
	if len(lines) > 1 && slices.ContainsFunc(lines, func(line []byte) bool { return s.isSuspect(len(line)) }) {
		return nil, errBatchTooLarge
	}
	rejections, err := s.write(ctx, lines)
	return rejections, s.diagnose(ctx, err)
}

func (s *syslog) write(ctx context.Context, lines [][]byte) (rejections []rejection, err error) {
	if s.conn == nil {
		if err := s.connect(ctx); err != nil {
			return nil, s.explain(err)
		}
	}
	select {
	case err := <-s.ended:
		return nil, s.endedEarly(err)
	default:
	}
	defer s.interruptWhenDone(ctx)()
	if s.scheme == "udp" {
		rejections, err = s.writeDatagrams(lines)
	} else {
		var stream []byte
		for _, line := range lines {
			s.longest = max(s.longest, len(line))
			text := s.message(line)
			stream = append(fmt.Appendf(stream, "%d ", len(text)), text...)
		}
		_, err = s.conn.Write(stream)
	}
	s.lastWrite = time.Now()
	return rejections, s.explain(err)
}

func (s *syslog) writeDatagrams(lines [][]byte) (rejections []rejection, err error) {
	for i, line := range lines {
		switch _, err := s.conn.Write(s.message(line)); {
		case errors.Is(err, syscall.EMSGSIZE):
			reason := fmt.Sprintf("a record of %d bytes does not fit in a UDP datagram: use syslog+tls", len(line))
			rejections = append(rejections, rejection{lines[i : i+1], 1, reason})
		case err != nil:
			return nil, err
		}
	}
	return rejections, nil
}

// interruptWhenDone makes reads and writes on the connection fail when ctx ends, until stop is called.
func (s *syslog) interruptWhenDone(ctx context.Context) (stop func() bool) {
	conn := s.conn
	return task.AfterDone(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
}

func (s *syslog) connect(ctx context.Context) error {
	network, dial := s.scheme, new(net.Dialer).DialContext
	s.wantsCertificate = false
	if s.scheme == "tls" {
		config, err := s.tls.load()
		if err != nil {
			return err
		}
		// Send the certificate whichever CAs the server names: a server that checks fingerprints names none that fits.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			s.wantsCertificate = true
			if len(config.Certificates) == 0 {
				return new(tls.Certificate), nil
			}
			return &config.Certificates[0], nil
		}
		network, dial = "tcp", (&tls.Dialer{Config: config}).DialContext
	}
	began := time.Now()
	conn, err := dial(ctx, network, s.address)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	s.conn = conn
	s.ended = ended
	s.delay = min(2*time.Since(began), 5*time.Second)
	task.Go(func() { // a syslog server sends no data, but a read sees its TLS alerts, its close, and for UDP an ICMP error
		_, err := io.Copy(io.Discard, conn)
		ended <- err
	})
	return nil
}

func (s *syslog) confirm(ctx context.Context) error {
	hasSuspect := s.isSuspect(s.longest)
	if err := s.finish(ctx); err != nil {
		return s.diagnose(ctx, err)
	}
	if hasSuspect {
		s.suspect = 0
	}
	return nil
}

// finish closes the connection, and returns nil if the server has read to its end.
func (s *syslog) finish(ctx context.Context) error {
	defer s.interruptWhenDone(ctx)()
	select {
	case err := <-s.ended:
		return s.endedEarly(err)
	case <-time.After(time.Until(s.lastWrite.Add(s.refusalWait + s.delay))):
	}
	if len(s.ended) > 0 { // select chooses at random if both have happened
		return s.endedEarly(<-s.ended)
	}
	if stream, ok := s.conn.(interface{ CloseWrite() error }); ok {
		if err := stream.CloseWrite(); err != nil {
			return s.explain(err)
		}
		if err := <-s.ended; err != nil {
			return s.explain(fmt.Errorf("the server did not read to the end of the connection: %w", err))
		}
	}
	s.close()
	return nil
}

func (s *syslog) endedEarly(err error) error {
	if err == nil {
		err = errors.New("the server closed the connection")
	}
	return s.explain(err)
}

// explain adds the remedy to a failure that may concern a certificate.
func (s *syslog) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return refusal{error: err, remedy: "Name the server as its certificate does, and add ?ca=FILE if its CA is private."}
	case s.wantsCertificate && s.tls.cert == "":
		return refusal{error: err, remedy: "The server asks for a client certificate: add ?cert=FILE&key=FILE to the destination."}
	case s.wantsCertificate:
		return refusal{error: err, remedy: "Check that the server accepts the client certificate " + s.tls.cert + "."}
	}
	return err
}

func (s *syslog) confirmInterval() time.Duration {
	if s.suspect > 0 { // a suspect record must have a connection to itself
		return 0
	}
	return syslogConfirmInterval
}

func (s *syslog) close() {
	if s.conn != nil {
		_ = s.conn.Close() // the records on the connection are already confirmed, or will be sent again
		s.conn = nil
		s.longest = 0
	}
}
