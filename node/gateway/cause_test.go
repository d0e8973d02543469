package gateway

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestOutcomeRecordHasTheCauseAndWhetherTheCallWasSent(t *testing.T) {
	failTransport := func(err error) func(*server) {
		return func(s *server) { s.transportError.Store(&err) }
	}
	answerWith := func(status int) func(*server) {
		return func(s *server) {
			s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" {
					w.WriteHeader(status)
				}
				return m.Method == "tools/call"
			}
		}
	}
	for name, test := range map[string]struct {
		fail   func(*server)
		cause  auditrecord.Cause
		unsent bool
	}{
		"down": {func(s *server) { s.down.Store(true) }, auditrecord.CauseUnreachable, true},
		"TLS refused": {
			failTransport(&net.OpError{Op: "remote error", Err: errors.New("tls: certificate required")}), auditrecord.CauseUnreachable, true,
		},
		"connection lost": {failTransport(io.ErrUnexpectedEOF), auditrecord.CauseConnectionLost, false},
		"timeout":         {failTransport(os.ErrDeadlineExceeded), auditrecord.CauseTimeout, false},
		"status 502":      {answerWith(http.StatusBadGateway), auditrecord.CauseServerError, false},
		"status 429":      {answerWith(http.StatusTooManyRequests), auditrecord.CauseThrottled, true},
		"status 403":      {answerWith(http.StatusForbidden), auditrecord.CauseRejected, true},
		"redirect":        {func(s *server) { s.redirect.Store(new("https://other.example/mcp")) }, auditrecord.CauseConfiguration, true},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				test.fail(s)
				c.call("t").wants(`"code":1003`)
				got := c.recorded(auditrecord.KindOutcome, "tools/call")
				if len(got) != 1 || got[0].Cause != test.cause || got[0].Unsent != test.unsent {
					t.Errorf("the outcomes are %+v, want one with the cause %q and unsent %v", got, test.cause, test.unsent)
				}
			})
		})
	}
}

func TestServerStaysUnreachableWhileTheBreakerRefusesCalls(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		s.down.Store(true)
		for range 10 {
			c.call("t")
		}
		c.call("t").wants("has been unreachable")
		for _, got := range c.recorded(auditrecord.KindOutcome, "tools/call") {
			if got.Cause != auditrecord.CauseUnreachable || !got.Unsent {
				t.Errorf("got the outcome %+v, want an unsent call to an unreachable server", got)
			}
		}
	})
}

func TestResumableStreamThatEndsEarlyIsNotRecordedAsAResult(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		s.intercept = func(w http.ResponseWriter, _ *http.Request, _ serverMessage) bool {
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, "id: 1\ndata:\n\n")
			return true
		}
		c.call("t").wants("id: ", "!error")
		if got := c.recorded(auditrecord.KindOutcome, "tools/call"); len(got) != 1 || got[0].Cause != auditrecord.CauseConnectionLost {
			t.Errorf("the outcomes are %+v, want one whose connection was lost", got)
		}
	})
}
