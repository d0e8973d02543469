package host

import (
	"fmt"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const writeTimeout = 30 * time.Second

// responder writes a response as JSON, or as an event stream if other messages precede it. It ignores write errors, because they also
// cancel the request's context.
type responder struct {
	w           http.ResponseWriter
	id          jsontext.Value
	isStreaming bool
}

func (r *responder) stream(messages [][]byte) {
	if !r.isStreaming {
		r.isStreaming = true
		r.w.Header().Set("Content-Type", "text/event-stream")
		r.w.Header().Set("X-Accel-Buffering", "no")
	}
	var text []byte
	for _, message := range messages {
		text = mcp.AppendEvent(text, mcp.Event{Type: "message", Data: message})
	}
	if text == nil {
		text = []byte(":\n\n")
	}
	r.write(text)
}

func (r *responder) finish(status int, body []byte) {
	if r.isStreaming {
		r.stream([][]byte{body})
		return
	}
	r.w.Header().Set("Content-Type", "application/json")
	r.w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	r.w.WriteHeader(status)
	r.write(body)
}

func (r *responder) write(text []byte) {
	control := http.NewResponseController(r.w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = r.w.Write(text)
	_ = control.Flush()
	_ = control.SetWriteDeadline(time.Time{})
}

func (r *responder) refuse(status, code int, message string) {
	r.finish(status, mcp.ErrorBody(r.id, code, message, nil))
}

// refuseSession makes the client open a new session. The error has no id, which tells the gateway that the request has not run.
func (r *responder) refuseSession() {
	r.finish(http.StatusNotFound, mcp.ErrorBody(nil, mcp.CodeInvalidRequest, "the session has ended", nil))
}
