package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

func socketRoundTrip(fd int) time.Duration {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return time.Duration(min(info.Min_rtt, info.Rtt)) * time.Microsecond // before the first sample, the minimum is the largest number
}
