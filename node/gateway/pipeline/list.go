package pipeline

import (
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
)

// ListResult is Result with a further member, an array that has the items of all runs. It does not copy them.
func (r *Response) ListResult(req *Request, result mcp.Object, member string, runs []content.Run) error {
	result, err := completeResult(req, result.Set(member, nil)) // the array must come last
	if err != nil {
		return err
	}
	body := mcp.ResultBody(req.Message.ID, result.Set(member, mcp.Array(nil)).JSON())
	end := len(body) - len("]}}")
	parts := []content.Run{{Joined: body[:end]}}
	for i, run := range runs {
		if i > 0 {
			parts = append(parts, content.Run{Joined: []byte(",")})
		}
		parts = append(parts, run)
	}
	return r.replyWithRuns(append(parts, content.Run{Joined: body[end:]}))
}

// replyWithRuns is replyWith for parts of which some may be shared.
func (r *Response) replyWithRuns(runs []content.Run) error {
	event, texts := mcp.Event{Type: "message"}, make([][]byte, len(runs))
	for i, run := range runs {
		texts[i] = run.Joined
	}
	if r.RewriteReply != nil || !slices.ContainsFunc(runs, content.Run.IsShared) {
		return r.replyWith(http.StatusOK, event, texts)
	}
	inParts, err := r.beginBody(http.StatusOK, headOf(event, runs, content.Run.IsOneLine))
	if err != nil {
		return err
	}
	if !inParts {
		return r.replyWith(http.StatusOK, event, texts)
	}
	r.replied = true
	for _, run := range runs {
		if err := r.writeRun(run); err != nil {
			return err
		}
	}
	return r.sink.EndBody()
}

func (r *Response) writeRun(run content.Run) error {
	if !run.IsShared() {
		return r.writeBody(run.Joined)
	}
	for _, chunk := range run.Chunks {
		if err := r.awaitTurnToWrite(len(chunk.Text)); err != nil {
			return err
		}
		if err := r.write(func(s Sink) error { return s.WriteShared(chunk) }); err != nil {
			return err
		}
	}
	return nil
}
