package gossip

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	portTries  = 32      // attempts to find a port that is free for both TCP and UDP
	maxStreams = 100     // limit on concurrent incoming TCP streams, below the 128 at which memberlist refuses state exchanges
	maxFrame   = 1 << 20 // limit on the bytes in one TCP message, enough for the state of a thousand nodes

	encryptedFrame    = 10 // memberlist's message type for an encrypted stream
	labelMark         = 244
	encryption        = 1  // the only accepted version of memberlist's encryption format: AES-GCM without padding
	encryptedOverhead = 29 // the bytes that encryption adds to a message: version, nonce and tag
)

// transport wraps memberlist's transport with input checks. It accepts only encrypted data with this cluster's label. It rejects frames
// that would make memberlist panic after decryption (encryption version 0 with its padding, and empty streams), so that a node with a key
// cannot crash another. It also closes its streams on shutdown.
type transport struct {
	*memberlist.NetTransport
	ctx     context.Context
	log     *throttledLog
	header  []byte // the prefix that labels a message with this cluster
	packets chan *memberlist.Packet
	streams chan net.Conn
	slots   chan struct{}
	closed  chan struct{} // closed once the inner transport has shut down
	close   func()
	forward task.Background
}

func newTransport(ctx context.Context, inner *memberlist.NetTransport, label string, l *throttledLog) *transport {
	t := &transport{
		NetTransport: inner, ctx: ctx, log: l,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		slots: make(chan struct{}, maxStreams), closed: make(chan struct{}),
	}
	t.close = sync.OnceFunc(func() { close(t.closed) })
	if label != "" {
		t.header = append([]byte{labelMark, byte(len(label))}, label...)
	}
	t.forward.Keep(context.WithoutCancel(ctx), func(context.Context) { t.forwardPackets() })
	t.forward.Keep(context.WithoutCancel(ctx), func(context.Context) { t.forwardStreams() })
	return t
}

// bind binds host:port for TCP and UDP; with port 0 it is any that is free for both. An empty host is all addresses.
func bind(host string, port int, l *throttledLog) (*memberlist.NetTransport, error) {
	tries := 1
	if port == 0 {
		tries = portTries
	}
	for {
		t, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: l.memberlist()})
		if err == nil {
			return t, nil
		}
		tries--
		if tries == 0 || !strings.Contains(err.Error(), "address already in use") { // memberlist does not wrap the cause
			return nil, fmt.Errorf("gossip: listen on %s: %w", hostPort(host, port), err)
		}
	}
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	err := t.NetTransport.Shutdown() // call this first: it would block if forwardPackets and forwardStreams had stopped reading
	t.close()
	t.forward.Wait()
	return err
}

func (t *transport) forwardPackets() {
	for {
		select {
		case p := <-t.NetTransport.PacketCh():
			if err := t.checkPacket(p.Buf); err != nil {
				t.refuse(err, p.From)
				continue
			}
			select {
			case t.packets <- p:
			case <-t.closed:
			}
		case <-t.closed:
			return
		}
	}
}

var (
	errLabel       = errors.New("the message does not have this cluster's label")
	errUnencrypted = errors.New("the message is not encrypted in the expected way")
	errSize        = fmt.Errorf("the message size is not between 1 and %d bytes", maxFrame)
	errStreams     = fmt.Errorf("%d other streams are already open", maxStreams)
)

func (t *transport) refuse(err error, from net.Addr) {
	t.log.warn(err.Error(), "gossip refused: the sender belongs to another cluster, or is not a node", "error", err, "from", from.String())
}

func (t *transport) checkPacket(b []byte) error {
	b, ok := bytes.CutPrefix(b, t.header)
	if !ok {
		return errLabel
	}
	if len(b) == 0 || b[0] != encryption {
		return errUnencrypted
	}
	return nil
}

func (t *transport) forwardStreams() {
	for {
		select {
		case c := <-t.NetTransport.StreamCh():
			select {
			case t.slots <- struct{}{}:
			default:
				t.refuse(errStreams, c.RemoteAddr())
				_ = c.Close()
				continue
			}
			select {
			case t.streams <- t.guard(c, t.header, func() { <-t.slots }):
			case <-t.closed:
				_ = c.Close()
			}
		case <-t.closed:
			return
		}
	}
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: timeout}).DialContext(t.ctx, "tcp", to.Addr)
	if err != nil {
		return nil, err
	}
	return t.guard(c, nil, func() {}), nil // expect no cluster label, because memberlist sends none in responses
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (t *transport) guard(c net.Conn, header []byte, release func()) *stream {
	s := &stream{Conn: c, t: t, header: header}
	s.release = sync.OnceFunc(release)
	s.stop = task.AfterDone(t.ctx, func() { _ = c.Close() })
	return s
}

// stream is a connection from which exactly one encrypted frame can be read, which is all that memberlist sends.
type stream struct {
	net.Conn
	t       *transport
	header  []byte
	frame   io.Reader // nil until the frame's header has been read
	stop    func() bool
	release func()
}

func (s *stream) Read(p []byte) (int, error) {
	if s.frame == nil {
		if err := s.readHead(); err != nil {
			return 0, err
		}
	}
	return s.frame.Read(p)
}

// readHead reads and validates the label, message type, size and encryption version.
func (s *stream) readHead() error {
	head := make([]byte, len(s.header)+6)
	switch _, err := io.ReadFull(s.Conn, head); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return s.refused(errSize)
	case err != nil:
		return err
	}
	frame, ok := bytes.CutPrefix(head, s.header)
	if !ok {
		return s.refused(errLabel)
	}
	if frame[0] != encryptedFrame || frame[5] != encryption {
		return s.refused(errUnencrypted)
	}
	size := binary.BigEndian.Uint32(frame[1:5])
	if size <= encryptedOverhead || size > maxFrame {
		return s.refused(errSize)
	}
	s.frame = io.MultiReader(bytes.NewReader(head), io.LimitReader(s.Conn, int64(size)-1))
	return nil
}

func (s *stream) refused(err error) error {
	s.t.refuse(err, s.RemoteAddr())
	return err
}

func (s *stream) Close() error {
	s.stop()
	s.release()
	return s.Conn.Close()
}
