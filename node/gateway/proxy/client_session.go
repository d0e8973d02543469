package proxy

import (
	"context"
	"errors"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// This file sends the messages that the gateway itself makes in a session that a client has opened at the upstream.

// passCancellation cancels the requests that a client's notification names, and tells the upstream under the ids that it knows.
func (p permitted) passCancellation(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	params := req.Message.ParamMembers()
	isFirst := true
	for id := range p.sessions.Cancel(ctx, req) {
		if !isFirst {
			if err := p.permit.RecordRepeat(ctx); err != nil {
				return err
			}
		}
		isFirst = false
		if err := p.post(ctx, req, mcp.RequestBody(nil, req.Method(), params.Set("requestId", jsontext.Value(id)).JSON())); err != nil {
			return err
		}
	}
	return out.Accept()
}

// post sends a notification or a response in the session of req.
func (p permitted) post(ctx context.Context, req *pipeline.Request, body []byte) error {
	replacement, err := p.servers.Replacement(ctx, p.permit)
	if err != nil {
		return err
	}
	resp, err := p.servers.Do(ctx, p.permit, p.ownRequest(req, replacement, req.Method(), body))
	if err != nil {
		return err
	}
	defer upstream.Discard(resp)
	return upstream.CheckResponse(resp)
}

// replaceSession makes the client's further requests use a session that the gateway opens. previous is an earlier replacement, or nil.
// It closes the client's streams of the lost session, which the upstream may keep open, and reports whether there were any.
func (p permitted) replaceSession(req *pipeline.Request, previous *upstream.Session) (hadStream bool) {
	p.servers.UntrackSession(req)
	p.servers.Replace(req.Client.SessionName, previous)
	return p.streams.close(req.Client.SessionName, previous)
}

func (p permitted) ownRequest(req *pipeline.Request, replacement *upstream.Session, method string, body []byte) upstream.Request {
	header := http.Header{}
	p.fillHeader(header, req)
	header["Content-Type"], header["Accept"] = contentJSON, acceptBoth
	out := upstream.Request{HTTPMethod: http.MethodPost, Method: method, Header: header, Body: buffer.Whole(body)}
	return p.inSession(out, req, replacement)
}

// inSession returns out as a request in the client's upstream session, if it has one, or in that session's replacement.
func (p permitted) inSession(out upstream.Request, req *pipeline.Request, replacement *upstream.Session) upstream.Request {
	if replacement != nil {
		return replacement.Bind(out)
	}
	if req.Session.IsAtUpstream() {
		out.Header.Set(mcp.HeaderSession, req.Session.UpstreamID)
		out.Cookies = p.servers.TrackSession(p.permit, req.Session)
	}
	return out
}

// replaceWithheldResponse sends the upstream an error if a check has refused the client's response, for which the upstream would otherwise
// wait until it times out.
func (p *Proxy) replaceWithheldResponse(ctx context.Context, req *pipeline.Request, out *pipeline.Response, refusal error) {
	if _, isChecked := errors.AsType[*check.Error](refusal); !isChecked || req.Method() != "response" {
		return
	}
	own := *req
	own.Body = buffer.Whole(mcp.WithheldResponse(req.Message.ID))
	own.IsOwnResponse = true
	own.CallerCharged = true
	own.UpstreamCharged = true
	var err error
	own.Message, err = mcp.Parse(own.Body.Bytes())
	if err == nil {
		_ = p.Handle(ctx, &own, out.Nested(new(pipeline.Receiver))) // the client is told of the refusal, whether or not this arrives
	}
}
