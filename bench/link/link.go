// Package link simulates a slow network that loses packets, for the kernel's own TCP and UDP. It works only in a network namespace that it
// has made itself, so no packet leaves the machine and no setting of the machine changes.
//
// A TUN device has the address 10.9.0.1. Each packet for FarAddress comes back later with source and destination exchanged, so a client
// that dials FarAddress reaches the namespace's own servers. The exchange leaves all checksums valid.
package link

import (
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"
)

// FarAddress is the address under which the namespace reaches itself through the link.
const FarAddress = "10.9.0.2"

const (
	// isolatedVariable is set in the environment of the process that Isolate starts.
	isolatedVariable = "SALLYPORT_BENCH_ISOLATED"
	maxInFlight      = 1 << 14
	mtu              = 1500
)

// IsIsolated reports whether Isolate has started this process.
func IsIsolated() bool { return os.Getenv(isolatedVariable) != "" }

// Link delays packets and drops some at random. It does not limit bandwidth or reorder.
type Link struct {
	device      *os.File
	delay       atomic.Int64 // a time.Duration
	lossPercent atomic.Int32
}

// SetDelay sets the delay in each direction.
func (l *Link) SetDelay(delay time.Duration) { l.delay.Store(int64(delay)) }

// SetLoss sets the share of packets that is dropped in each direction.
func (l *Link) SetLoss(percent int) { l.lossPercent.Store(int32(percent)) }

// SetCongestionControl chooses the algorithm of new TCP connections in the namespace.
func (*Link) SetCongestionControl(name string) error {
	return os.WriteFile("/proc/sys/net/ipv4/tcp_congestion_control", []byte(name), 0)
}

// Close removes the link.
func (l *Link) Close() error { return l.device.Close() }

// reflect sends each packet back after the delay, or drops it, until the device is closed.
func (l *Link) reflect() {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, maxInFlight)
	defer close(inFlight)
	go func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.due))
			_, _ = l.device.Write(p.data) // a failed write just counts as packet loss
		}
	}()
	for {
		data := make([]byte, mtu)
		n, err := l.device.Read(data)
		if err != nil {
			return
		}
		const source, destination, headerSize = 12, 16, 20 // the offsets of the addresses in an IPv4 header, and the header's size
		if n < headerSize || data[0]>>4 != 4 || rand.Int32N(100) < l.lossPercent.Load() {
			continue
		}
		from := [4]byte(data[source:])
		copy(data[source:destination], data[destination:])
		copy(data[destination:], from[:])
		inFlight <- packet{data[:n], time.Now().Add(time.Duration(l.delay.Load()))}
	}
}
