package manifest

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// LastError is the latest error from a resource's OAuth endpoints since the resource was last changed.
type LastError struct {
	// Time is when the error occurred. Repetitions update it at most every five minutes.
	Time time.Time `json:"time"`
	// Message has the server's error code and description, without secrets.
	Message string `json:"message"`
}

// LastErrorOf converts a stored error. It returns the zero value for nil.
func LastErrorOf(e *raftfsm.LastError) LastError {
	if e == nil {
		return LastError{}
	}
	return LastError{Time: time.UnixMilli(e.Time).UTC(), Message: e.Message}
}
