// Package sharedlimit supports cluster-wide rate limits: each node gossips how many calls it has allowed under each limit.
package sharedlimit

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Budget holds the call counts that other nodes have reported for cluster-wide limits. Gossip delivers a report in about a second, so the
// cluster can exceed a limit by at most the calls allowed in that time.
type Budget struct {
	Config

	mu      sync.Mutex // protects the following
	reports map[string]useReport
}

// useReport is one message from a node: its calls in the last minute, by limit.
type useReport struct {
	calls map[uint64]uint32
	sent  int64 // the sender's Unix time in milliseconds; 0 if the message is unsigned
	at    time.Time
}

const (
	reportInterval = time.Second
	// reportTTL is how long a report counts after it was received.
	reportTTL = time.Minute
	// A node's report is at most useMessages gossip messages, each with the counts of usePerMessage limits. If there are more limits, only
	// the busiest are reported.
	usePerMessage, useMessages = 60, 10
	maxReportBytes             = 1 << 10 // the size limit of a gossip message, in bytes
	// signedUse is included in the signature of each report, so that the signature is not valid for another kind of message.
	signedUse = "use"
)

// Config holds a Budget's dependencies.
type Config struct {
	Node string // this node's id
	// IsMember reports whether a node is in the cluster.
	IsMember func(node string) bool
	// Cluster returns the cluster node. It must be available before the first call to Receive or Gossip.
	Cluster func() Cluster
}

// Cluster gossips messages, signs them with the node's key, and verifies other nodes' signatures.
type Cluster interface {
	Broadcast(name string, message []byte) error
	SignMessage(what string, message []byte) ([]byte, error)
	IsSignedBy(node, what string, message, voucher []byte) bool
}

// New returns an empty Budget.
func New(c Config) *Budget { return &Budget{Config: c, reports: map[string]useReport{}} }

// Others returns the calls that all other nodes allowed under a limit in the last minute.
func (b *Budget) Others(limit uint64) uint32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	calls := uint64(0)
	for _, r := range b.reports {
		calls += uint64(r.calls[limit])
	}
	return uint32(min(calls, math.MaxUint32/2)) // cap the sum so that adding this node's own count cannot overflow
}

// supersedes reports whether a report sent at the given time may replace the stored report of the same sender. Gossip does not authenticate
// senders, so a signed report is replaced only by a newer signed one.
func (b *Budget) supersedes(from string, sent int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.reports[from].sent
	return old == 0 || old < sent
}

func (b *Budget) store(from string, r useReport) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reports[from] = r
}

// sweep removes expired reports.
func (b *Budget) sweep(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.reports, func(_ string, r useReport) bool { return now.Sub(r.at) > reportTTL })
}

// Receive stores a report received by gossip. It accepts unsigned reports, because nodes of the first release do not sign.
func (b *Budget) Receive(message []byte) {
	use, err := readUse(message)
	if err != nil {
		return // ignore the message, which may have the format of a newer version
	}
	now := time.Now()
	id, part, _ := strings.Cut(use.from, "/")
	isValidPart := len(part) == 1 && part >= "0" && part <= "9"
	if !b.IsMember(id) || id == b.Node || !isValidPart || !b.supersedes(use.from, use.sent) {
		return
	}
	signed := use.sent != 0
	if signed && (now.Sub(time.UnixMilli(use.sent)).Abs() > 2*reportTTL || !b.Cluster().IsSignedBy(id, signedUse, use.signed, use.signature)) {
		return
	}
	b.store(use.from, useReport{use.calls, use.sent, now})
}

// Gossip gossips this node's call counts every second, until ctx ends.
func (b *Budget) Gossip(ctx context.Context, used func(time.Time) map[uint64]uint32) {
	health.ReportJob(ctx, nil)
	told := 0
	for now := range retry.Ticks(ctx, reportInterval) {
		b.sweep(now)
		use := used(now)
		limits := slices.SortedFunc(maps.Keys(use), func(i, j uint64) int { return int(use[j]) - int(use[i]) })
		parts := 0
		var failed error
		// If the previous report had more messages than this one needs, send the surplus ones empty, so that other nodes drop the old counts.
		for ; parts < useMessages && (len(limits) > 0 || parts < told); parts++ {
			some := limits[:min(len(limits), usePerMessage)]
			limits = limits[len(some):]
			part := fmt.Sprintf("%s/%d", b.Node, parts)
			message, err := signUse(writeUse(part, some, use), now, b.Cluster().SignMessage)
			if err == nil {
				err = b.Cluster().Broadcast("use/"+part, message)
			}
			if err != nil {
				failed = err
			}
		}
		health.ReportJob(ctx, failed)
		told = parts
		if len(use) == 0 {
			told = 0
		}
	}
}

const useVersion = 1

// writeUse encodes a report: a version byte, the sender, and pairs of a limit's id and its call count.
func writeUse(from string, limits []uint64, use map[uint64]uint32) []byte {
	out := append([]byte{useVersion, byte(len(from))}, from...)
	for _, limit := range limits {
		out = binary.AppendUvarint(binary.BigEndian.AppendUint64(out, limit), uint64(use[limit]))
	}
	return out
}

// signUse appends a timestamp and a signature to a report. They are disguised as further limits with a count of zero, so that nodes of the
// first release, which know no signatures, can still parse the report.
func signUse(message []byte, now time.Time, vouch func(what string, message []byte) ([]byte, error)) ([]byte, error) {
	sent := binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli()))
	voucher, err := vouch(signedUse, slices.Concat(sent, message))
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(slices.Concat(sent, []byte{byte(len(voucher))}, voucher), 8) {
		message = append(append(message, some...), make([]byte, 9-len(some))...)
	}
	return message, nil
}

var errMalformedReport = errors.New("malformed rate limit usage report")

// usage is a decoded report.
type usage struct {
	from              string
	calls             map[uint64]uint32
	sent              int64  // 0 if the report is unsigned
	signed, signature []byte // the signed bytes, and the signature
}

func readUse(message []byte) (use usage, err error) {
	if len(message) < 2 || len(message) > maxReportBytes || message[0] != useVersion || len(message) < 2+int(message[1]) {
		return use, errMalformedReport
	}
	behind := 2 + int(message[1])
	use.from, use.calls = string(message[2:behind]), map[uint64]uint32{}
	var trailer []byte
	signed := len(message)
	for rest := message[behind:]; len(rest) > 0; {
		if len(rest) < 9 {
			return use, errMalformedReport
		}
		n, size := binary.Uvarint(rest[8:])
		switch {
		case size <= 0 || n > 1<<31 || (n > 0 && trailer != nil):
			return use, errMalformedReport
		case n > 0:
			use.calls[binary.BigEndian.Uint64(rest)] = uint32(n)
		default:
			if trailer == nil {
				signed = len(message) - len(rest)
			}
			trailer = append(trailer, rest[:8]...)
		}
		rest = rest[8+size:]
	}
	if trailer == nil {
		return use, nil
	}
	if len(trailer) < 9 || len(trailer) < 9+int(trailer[8]) {
		return use, errMalformedReport
	}
	use.sent = int64(binary.BigEndian.Uint64(trailer))
	use.signed, use.signature = slices.Concat(trailer[:8], message[:signed]), trailer[9:9+int(trailer[8])]
	return use, nil
}
