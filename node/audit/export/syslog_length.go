package export

import (
	"context"
	"fmt"
	"time"
)

// Some servers, such as syslog-ng, close the connection at a message that exceeds their limit. That looks like an outage, so the sink finds
// the cause by experiment. After a connection with a long record has failed, the records before that one are delivered and confirmed first,
// and the long record gets a connection to itself. If that connection fails too, while one without records stays open, the record is the
// cause. The record is never skipped, because the server's operator can raise the limit.

// safeLength is about the length of a record that every server takes (RFC 5425 section 4.3.1).
const safeLength = 2 << 10

func (s *syslog) isSuspect(length int) bool { return s.suspect > 0 && length >= s.suspect }

// diagnose returns the failure of a connection, or a refusal in its place if a long record has caused the failure.
func (s *syslog) diagnose(ctx context.Context, err error) error {
	length := s.longest
	if err == nil || ctx.Err() != nil || length <= safeLength {
		return err
	}
	wasAlone := s.isSuspect(length)
	s.suspect = length
	if !wasAlone || !s.keepsIdleConnection(ctx) {
		return err
	}
	return refusal{
		error:  fmt.Errorf("the server closes the connection at a record of %d bytes, which is too long for it", length),
		remedy: "Raise the server's limit for a message to 128 KiB: in syslog-ng, set log-msg-size(131072) in the source.",
	}
}

// keepsIdleConnection reports whether a new connection without records stays open until this node closes it.
func (s *syslog) keepsIdleConnection(ctx context.Context) bool {
	s.close()
	if s.connect(ctx) != nil {
		return false
	}
	s.lastWrite = time.Now()
	return s.finish(ctx) == nil
}
