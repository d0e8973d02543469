package audit

import (
	"net"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// Record is one line of the audit log.
type Record = auditrecord.Record

// AddressOf returns the host of a host:port address for Record.Address, or "" if the address is malformed.
func AddressOf(remote string) string {
	const longest = 64
	host, _, err := net.SplitHostPort(remote)
	if err != nil || len(host) > longest {
		return ""
	}
	return host
}
