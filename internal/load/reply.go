package load

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	// maxEvent limits one server-sent event. A JSON body has no limit, because it is not held in memory.
	maxEvent = 64 << 20
	// keptBytes is enough for every failure that the gateway writes itself.
	keptBytes = 4 << 10
)

// reply judges the response to one request. isError may follow a result's content, so the whole message must be examined. The gateway's
// own scanner does that without decoding or storing the content, which keeps the generator cheaper than its target.
type reply struct {
	id      jsontext.Value
	scanner mcp.ReplyCopier
	start   []byte // the first keep bytes of the message, from which a failure is described
	keep    int
	size    int
}

// unsealed is the mcp.Sealer that changes nothing.
type unsealed struct{}

func (unsealed) Seals(string) bool                    { return false }
func (unsealed) Seal(_, value string) (string, error) { return value, nil }

// newReply chooses the id of the next request.
func (c *Client) newReply() *reply {
	r := &reply{id: strconv.AppendInt(nil, c.lastID.Add(1), 10), keep: keptBytes}
	r.reset()
	return r
}

func (r *reply) reset() {
	r.scanner.Start(io.Discard, mcp.RequestIDs{Upstream: r.id, Client: r.id}, unsealed{})
	r.start, r.size = r.start[:0], 0
}

// Write takes the next part of the message.
func (r *reply) Write(p []byte) (int, error) {
	r.start = append(r.start, p[:min(len(p), r.keep-len(r.start))]...)
	r.size += len(p)
	return r.scanner.Write(p)
}

// read drains a response, and returns an error unless it holds a successful result.
func (c *Client) read(ctx context.Context, resp *http.Response, r *reply) (err error) {
	switch {
	case resp.StatusCode != http.StatusOK:
		return readRefusal(resp)
	case mcp.MediaType(resp.Header) == "text/event-stream":
		err = c.readEvents(ctx, resp.Body, r)
	default:
		_, err = io.Copy(io.Discard, io.TeeReader(resp.Body, r)) // io.Discard reads with pooled buffers
		err = cmp.Or(err, r.scanner.Close())
	}
	if errors.Is(err, mcp.ErrReply) {
		return fmt.Errorf("%w: the body is %.200q", errNoResponse, r.start)
	}
	if err != nil {
		return err
	}
	return r.verdict()
}

// readEvents writes the response in an event stream to r, and answers the server's requests before it.
func (c *Client) readEvents(ctx context.Context, body io.Reader, r *reply) error {
	for events := mcp.NewEventReader(body, maxEvent); ; r.reset() {
		event, err := events.Next()
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, mcp.ErrEventCut):
			return fmt.Errorf("%w: the stream ended early", errNoResponse)
		case err != nil:
			return err
		case !event.IsMessage():
			continue
		}
		if _, err := r.Write(event.Data); err == nil && r.scanner.Close() == nil {
			event.Buffer.Release()
			_, _ = io.Copy(io.Discard, body) // for the trailer, and to reuse the connection; the call has its answer either way
			return nil
		}
		if m, err := mcp.ParseEnvelope(event.Data); err == nil && m.Kind == mcp.Request {
			if err := c.answer(ctx, m); err != nil {
				return err
			}
		}
	}
}

// verdict returns the failure that a complete response reports, or nil.
func (r *reply) verdict() error {
	found := r.scanner.Reply
	switch {
	case found.IsError:
		code, _ := strconv.Atoi(found.Code) // a code that is no number is reported as 0
		text, _ := mcp.ObjectOrEmpty(mcp.ObjectOrEmpty(r.start).Get("error")).Text("message")
		return &CodeError{Code: code, Text: cmp.Or(text, string(r.start))}
	case found.ResultType == "input_required":
		return fmt.Errorf("%w: %.300s", errInput, r.start)
	case !found.ToolError && !bytes.Contains(r.start, []byte(mcp.MetaError)): // the link that connect_NAME returns has no isError
		return nil
	}
	result := mcp.ObjectOrEmpty(mcp.ObjectOrEmpty(r.start).Get("result"))
	text := cmp.Or(firstText(result), string(r.start))
	refusal := mcp.ObjectOrEmpty(mcp.ObjectOrEmpty(result.Get("_meta")).Get(mcp.MetaError))
	if code, err := strconv.Atoi(string(refusal.Get("code"))); err == nil {
		return &CodeError{Code: code, Text: text}
	}
	if found.ToolError {
		return fmt.Errorf("%w: %.300s", errTool, text)
	}
	return nil
}

func firstText(result mcp.Object) string {
	for _, block := range mcp.ArrayOrEmpty(result.Get("content")) {
		if text, ok := mcp.ObjectOrEmpty(block).Text("text"); ok {
			return text
		}
	}
	return ""
}

// readRefusal returns the error for a response with an unexpected status.
func readRefusal(resp *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, keptBytes)) // the body only adds detail to the status
	document := mcp.ObjectOrEmpty(body)
	detail, _ := document.Text("detail")
	message, _ := mcp.ObjectOrEmpty(document.Get("error")).Text("message")
	return &StatusError{Status: resp.StatusCode, Text: cmp.Or(detail, message, string(body))}
}
