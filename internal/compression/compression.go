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
)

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
