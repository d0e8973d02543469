package transport

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
)

// Link describes the network path of a connection. Behind a proxy, that is the path to the proxy.
type Link struct {
	// RoundTrip is the shortest round-trip time, or 0 if that is unknown.
	RoundTrip time.Duration
	// CongestedRate is how many bytes a second QUIC's congestion control lets the node send. It is 0 for TCP, and until a packet is lost,
	// because until then the rate doubles with each round trip.
	CongestedRate int64
}

type linkKey struct{}

// LinkOf describes the connection on which a handler's request came.
func LinkOf(ctx context.Context) Link {
	if measure, ok := ctx.Value(linkKey{}).(func() Link); ok {
		return measure()
	}
	return Link{}
}

// WithLink returns a context in which LinkOf calls measure.
func WithLink(ctx context.Context, measure func() Link) context.Context {
	return context.WithValue(ctx, linkKey{}, measure)
}

func quicContext(ctx context.Context, conn *quic.Conn) context.Context {
	return WithLink(ctx, func() Link { return quicLink(conn.ConnectionStats()) })
}

// quicLink uses the shortest round trip. The usual one grows when the node is overloaded, which would make fast links seem slow.
func quicLink(stats quic.ConnectionStats) Link {
	link := Link{RoundTrip: stats.MinRTT}
	if stats.PacketsLost > 0 && stats.MinRTT > 0 {
		link.CongestedRate = int64(float64(stats.CongestionWindow) / stats.MinRTT.Seconds())
	}
	return link
}

// tcpContext measures once, at the first request that asks, because that takes a system call.
func tcpContext(ctx context.Context, conn net.Conn) context.Context {
	return WithLink(ctx, sync.OnceValue(func() Link { return Link{RoundTrip: tcpRoundTrip(conn)} }))
}

// tcpRoundTrip returns the kernel's estimate for a connection, or 0.
func tcpRoundTrip(conn net.Conn) (rtt time.Duration) {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return tcpRoundTrip(wrapper.NetConn())
	}
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { rtt = socketRoundTrip(int(fd)) }) // fails if the connection is closed
		}
	}
	return rtt
}
