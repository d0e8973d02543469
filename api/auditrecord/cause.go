package auditrecord

// Cause says why the gateway got no result from a server. Unlike Record.Error it names no address, so the caller may learn it.
type Cause string

// The causes. A failure that fits none of them has no cause.
const (
	CauseUnreachable    Cause = "unreachable"
	CauseTimeout        Cause = "timeout"
	CauseConnectionLost Cause = "connection_lost"
	CauseServerError    Cause = "server_error"  // an HTTP status of 500 or above
	CauseThrottled      Cause = "throttled"     // status 429
	CauseRejected       Cause = "rejected"      // status 401 or 403
	CauseTooLarge       Cause = "too_large"     // the response exceeds the gateway's limit
	CauseConfiguration  Cause = "configuration" // an operator must correct the server's settings
	CauseGateway        Cause = "gateway"       // the gateway has failed, or a service that it needs
)
