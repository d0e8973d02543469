package forward

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// EndStreams ends the streams of audit records that this node serves or relays. They never end by themselves, so they would delay its
// shutdown.
func (a *Admin) EndStreams() { a.endStreams() }

// untilStopping ends a request with follow=true at EndStreams, even if its client has stopped reading.
func (a *Admin) untilStopping(next http.HandlerFunc) http.HandlerFunc {
	const lastWrite = time.Second
	return func(w http.ResponseWriter, r *http.Request) {
		if follow, _ := strconv.ParseBool(r.URL.Query().Get("follow")); !follow {
			next(w, r)
			return
		}
		// Without this value, httputil.ReverseProxy ends a cancelled response in order instead of breaking the connection.
		ctx, cancel := context.WithCancel(context.WithValue(r.Context(), http.ServerContextKey, nil))
		defer cancel()
		ended := make(chan struct{})
		stop := task.AfterDone(a.stopping, func() {
			defer close(ended)
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(lastWrite)) // the console's writer has no connection
			cancel()
		})
		defer func() {
			if !stop() {
				<-ended // w must not be used after the handler has returned
			}
		}()
		next(w, r.WithContext(ctx))
	}
}
