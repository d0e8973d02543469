package transport

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
)

type roundTripKey struct{}

// RoundTripTime returns the shortest round-trip time of the connection on which a handler's request came, or 0 if that is unknown. Behind
// a proxy, it is the time to the proxy.
func RoundTripTime(ctx context.Context) time.Duration {
	if measure, ok := ctx.Value(roundTripKey{}).(func() time.Duration); ok {
		return measure()
	}
	return 0
}

// WithRoundTripTime returns a context in which RoundTripTime calls measure.
func WithRoundTripTime(ctx context.Context, measure func() time.Duration) context.Context {
	return context.WithValue(ctx, roundTripKey{}, measure)
}

func quicContext(ctx context.Context, conn *quic.Conn) context.Context {
	return WithRoundTripTime(ctx, func() time.Duration { return conn.ConnectionStats().MinRTT })
}

// tcpContext measures once, at the first request that asks, because that takes a system call.
func tcpContext(ctx context.Context, conn net.Conn) context.Context {
	return WithRoundTripTime(ctx, sync.OnceValue(func() time.Duration { return tcpRoundTrip(conn) }))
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
