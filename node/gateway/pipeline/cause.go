package pipeline

import (
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/compression"
)

// cause classifies a failure with the status UpstreamError for the audit log. Every other status is its own explanation.
func (e *Error) cause(wasSent bool) auditrecord.Cause {
	status := 0
	var answer interface{ UpstreamStatus() int }
	if errors.As(e, &answer) {
		status = answer.UpstreamStatus()
	}
	switch {
	case e.Status != UpstreamError:
		return ""
	case e.Blame == BlameGateway:
		return auditrecord.CauseGateway
	case e.Blame == BlameConfiguration, isMisconfigured(e):
		return auditrecord.CauseConfiguration
	case errors.Is(e, ErrCredentialRefused), errors.Is(e, ErrRequestForbidden):
		return auditrecord.CauseRejected
	case errors.Is(e, ErrTimeout):
		return auditrecord.CauseTimeout
	case errors.Is(e, ErrMessageTooLarge), errors.Is(e, compression.ErrTooLarge):
		return auditrecord.CauseTooLarge
	case status == http.StatusTooManyRequests:
		return auditrecord.CauseThrottled
	case status >= http.StatusInternalServerError:
		return auditrecord.CauseServerError
	case isConnectionFailure(e) && wasSent:
		return auditrecord.CauseConnectionLost
	case isConnectionFailure(e):
		return auditrecord.CauseUnreachable
	}
	return ""
}

func isMisconfigured(err error) bool {
	isWrongAddress := errors.Is(err, ErrNoEndpoint) || errors.Is(err, ErrOldTransport) || errors.As(err, new(*RedirectError))
	return isWrongAddress || errors.Is(err, ErrCredentialWanted)
}

func isConnectionFailure(err error) bool {
	var reported interface{ IsOutage() bool } // such as the breaker's refusal, which makes no connection of its own
	if errors.As(err, &reported) {
		return reported.IsOutage()
	}
	endedEarly := errors.Is(err, ErrNoReply) || errors.Is(err, io.ErrUnexpectedEOF)
	return endedEarly || errors.As(err, new(Outage)) || errors.As(err, new(*net.OpError))
}
