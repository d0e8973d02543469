// Package compression implements the gzip content coding (RFC 9110 section 8.4) for responses that may be long-lived streams.
package compression

import (
	"strconv"
	"strings"
	"time"
)

const (
	// Gzip is the name of the coding.
	Gzip = "gzip"
	// MinRoundTrip is the round-trip time from which compression pays. Compressing 200 kB takes about 2 ms, and saves several round trips.
	MinRoundTrip = 10 * time.Millisecond
	// MinSize is the size from which a message is worth compressing. A smaller one fits in the first flight of packets.
	MinSize = 8 << 10
	// slowRate is the rate, in bytes a second, below which Thorough pays. For 200 kB it takes about 2 ms more than Fast, and saves 8 kB.
	slowRate = 1 << 20
)

// Effort is how much CPU time a Writer spends on saving bytes.
type Effort int

const (
	// Fast suits links whose latency comes from their distance.
	Fast Effort = iota
	// Thorough sends about a fifth less than Fast, for about twice the CPU time.
	Thorough
)

// EffortFor returns the effort that suits a link that is limited to a rate, in bytes a second. 0 means that no limit is known.
func EffortFor(rate int64) Effort {
	if 0 < rate && rate < slowRate {
		return Thorough
	}
	return Fast
}

func isGzip(coding string) bool {
	coding = strings.TrimSpace(coding)
	return strings.EqualFold(coding, Gzip) || strings.EqualFold(coding, "x-gzip")
}

// IsAccepted reports whether the values of an Accept-Encoding header name gzip with a weight above zero. The wildcard does not count,
// because clients that send it seldom decompress.
func IsAccepted(values []string) (isAccepted bool) {
	for _, value := range values {
		for item := range strings.SplitSeq(value, ",") {
			coding, parameter, hasWeight := strings.Cut(item, ";")
			if !isGzip(coding) {
				continue
			}
			if hasWeight {
				weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(parameter)), "q="), 64)
				if isPositive := err == nil && weight > 0; !isPositive {
					return false
				}
			}
			isAccepted = true
		}
	}
	return isAccepted
}
