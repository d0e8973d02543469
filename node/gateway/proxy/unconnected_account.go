package proxy

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// unconnectedUpstream answers for an upstream at which the user has no working account, so that the client can still connect to the
// gateway. Its instructions and its one tool tell the user where to connect the account.
type unconnectedUpstream struct {
	*Proxy
	authorized *permit.Authorized
	required   *pipeline.Error // the error that asks the user to connect an account, with the link
}

// serveRejected answers a request that has failed with err because the upstream rejects the user's key. A handshake, list or stream is
// served as if the user had no account, because their editor would otherwise lose the server, and with it the way to the link.
func (p *Proxy) serveRejected(
	ctx context.Context, authorized *permit.Authorized, req *pipeline.Request, out *pipeline.Response, err error,
) error {
	required, ok := errors.AsType[*pipeline.Error](err)
	isEditorsOwn := !req.Admin && (req.IsAboutUpstream() || req.IsStream())
	if !ok || required.Connect == nil || !isEditorsOwn || !out.Opened().IsZero() {
		return err
	}
	return unconnectedUpstream{p, authorized, required}.serve(ctx, req, out)
}

// serve answers the requests that need nothing from the upstream, such as initialize and tools/list. All others fail with the error that
// asks the user to connect an account.
func (s unconnectedUpstream) serve(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	needsUpstreamSession := req.Message == nil && !req.Session.IsLocal()
	needsUpstream := needsUpstreamSession || (req.WantsResponse() && !req.IsAboutUpstream() && !req.IsConnectTool())
	if s.required.Connect.URL == "" || needsUpstream || (req.IsConnectTool() && req.AcceptsURLElicitation()) {
		return s.required
	}
	if _, err := out.Guard.Check(); err != nil { // only a node whose state is fresh can say that the user has no account
		return err
	}
	out.Outcome.Status, out.Outcome.Code = pipeline.NeedsConnect, strconv.Itoa(mcp.CodeConnectNeeded)
	switch {
	case req.Session.IsLocal() || req.Is("initialize"):
		return s.sessions.Serve(ctx, req, out, s)
	case !req.WantsResponse():
		return out.Accept()
	}
	return s.Handle(ctx, req, out)
}

// Handle implements pipeline.Handler.
func (s unconnectedUpstream) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	name, prompt := req.Upstream.Name, s.required.Connect.Text()
	uncached := mcp.Object{{Name: "ttlMs", Value: jsontext.Value("0")}, {Name: "cacheScope", Value: mcp.Quote("private")}}
	if member, isList := mcp.IsList(req.Message.Method); isList {
		var items []jsontext.Value
		if member == "tools" {
			items = append(items, connectDefinition(req.Upstream))
		}
		return out.Result(req, uncached.Set(member, mcp.Array(items)))
	}
	switch req.Message.Method {
	case "server/discover":
		const capabilities = `{"tools":{"listChanged":true},"prompts":{"listChanged":true},"resources":{"listChanged":true}}`
		info := mcp.Object{{Name: "name", Value: mcp.Quote(name)}, {Name: "version", Value: mcp.Quote("")}}
		return out.Result(req, append(
			uncached,
			mcp.Member{Name: "supportedVersions", Value: mcp.Texts(mcp.Versions())},
			mcp.Member{Name: "capabilities", Value: jsontext.Value(capabilities)},
			mcp.Member{Name: "instructions", Value: mcp.Quote("Nothing of this server can be used yet: " + prompt)},
			mcp.Member{Name: "_meta", Value: mcp.Object{}.SetObject(mcp.MetaServerInfo, info).JSON()},
		))
	case "subscriptions/listen":
		return s.awaitAccount(ctx, req.Message.ID, out)
	case "tools/call":
		return out.Result(req, s.required.ToolResult(prompt+" When that is done, list the tools again.", out.Outcome.RecordID))
	}
	return out.Result(req, nil)
}

// connectDefinition returns the tool that gives the link. The description lacks that link, which differs each time and would defeat the
// models' prompt caches. OpenAI's API refuses a whole request if a schema has no properties (openai-agents-python, pull request 454).
func connectDefinition(u *raftfsm.Upstream) jsontext.Value {
	description := "The tools of " + u.Name + " appear once the user has connected their account. " +
		"Call this tool to get the link at which they do that, and show them the link."
	return mcp.Object{
		{Name: "name", Value: mcp.Quote(pipeline.ConnectTool(u))},
		{Name: "description", Value: mcp.Quote(description)},
		{Name: "inputSchema", Value: jsontext.Value(`{"type":"object","properties":{}}`)},
		{Name: "annotations", Value: jsontext.Value(`{"readOnlyHint":true}`)},
	}.JSON()
}

// awaitAccount serves a subscription until the user has connected the account. It then announces that all lists have changed, and ends the
// subscription. The client's next subscription reaches the real upstream.
func (s unconnectedUpstream) awaitAccount(ctx context.Context, id jsontext.Value, out *pipeline.Response) error {
	if err := out.SendMessage(mcp.Acknowledgement(id, mcp.ListenFilter([]string{"tools"}, nil, nil))); err != nil {
		return err
	}
	if err := s.authorized.AwaitAccount(ctx); err != nil {
		return err
	}
	for _, notification := range mcp.ListsChanged(id, mcp.ChangingLists()) {
		if err := out.SendMessage(notification); err != nil {
			return err
		}
	}
	return out.Reply(http.StatusOK, mcp.SubscriptionEnd(id))
}
