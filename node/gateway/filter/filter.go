// Package filter decides what a client sees of an upstream's messages. It removes list items that policies forbid or whose definitions are
// not approved, applies redactions and external checks, encrypts cursors and task ids, and adds the upstream's prefix to names at /mcp.
package filter

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// Config holds the dependencies of all filters.
type Config struct {
	State      pipeline.State
	Policies   *permit.Policies
	Redactions permit.Redactor
	Sealer     pipeline.Sealer
	Catalog    *catalog.Catalog
	Reporter   ToolReporter
}

// Filter handles the messages that answer one request.
type Filter struct {
	*Config
	req     *pipeline.Request
	outcome *pipeline.Outcome
	permit  *permit.Permit
	// FromModern is set if the upstream is stateless. Only then does the gateway seal or consume the requestState of a result.
	FromModern bool
	// Session is the pooled session that the messages come from. It may be nil.
	Session TaskSession
	// listOutline is set if the last message was a list that Parse has read without its items. Most accounts at an upstream have the same
	// items, and the content store parses only those that are new to it.
	listOutline *mcp.Outline
}

// For returns the filter for a request. The filter records the kind of reply and the redactions applied in outcome, for the audit log. p is
// the permit with which the messages were fetched, or nil if they come from a cache or were already filtered in a subrequest.
func (c *Config) For(req *pipeline.Request, outcome *pipeline.Outcome, p *permit.Permit) Filter {
	return Filter{Config: c, req: req, outcome: outcome, permit: p}
}

// NeedsWholeReply reports whether the reply must be read completely before any of it is passed on.
func (f *Filter) NeedsWholeReply() bool {
	if f.req.Prefixed || f.rewritesResult() || f.beginsTask() || f.readsView() || (f.permit != nil && f.permit.IsRemembered(f.req)) {
		return true
	}
	hasRedactions := f.Redactions.For(f.req.RedactionQuery()) != nil
	return hasRedactions || (f.req.IsAboutItem() && f.hasChecks(f.req.RedactionQuery()))
}

// rewritesResult reports whether the request's result is a list, a server description or a task, which the gateway parses and rewrites.
func (f *Filter) rewritesResult() bool {
	return catalog.IsCacheable(f.req) || f.req.Is("initialize") || f.req.IsTaskRequest()
}

// Reply returns the response to send to a client that speaks the same kind of MCP as the upstream, so that no translation is needed.
func (f *Filter) Reply(m *mcp.Message, body []byte) ([]byte, error) {
	if !f.rewritesResult() && !f.beginsTask() && string(m.ID) != "null" {
		return f.sealReply(body)
	}
	if m.Error != nil {
		return f.Error(m), nil
	}
	result, err := f.Result(m)
	if err != nil {
		return nil, err
	}
	return mcp.ResultBody(f.req.Message.ID, result.JSON()), nil
}

// Request returns the request whose response is filtered.
func (f *Filter) Request() *pipeline.Request { return f.req }

// Error returns the response that carries an upstream's error unchanged.
func (f *Filter) Error(m *mcp.Message) []byte {
	f.NoteReply(mcp.Reply{IsError: true, Code: strconv.Itoa(pipeline.ParseReplyError(m.Error).Code)})
	return mcp.Object{
		{Name: "jsonrpc", Value: mcp.Quote("2.0")},
		{Name: "id", Value: f.req.Message.ID},
		{Name: "error", Value: m.Error},
	}.JSON()
}

// Result returns the result of a response as the caller may see it. It does not translate between MCP versions.
func (f *Filter) Result(m *mcp.Message) (mcp.Object, error) {
	result, err := mcp.ParseObject(m.Result)
	result, _ = mcp.WithoutMetaError(result)
	result = mcp.PrivateResult(result, false)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", mcp.ErrReply, err)
	case catalog.IsCacheable(f.req):
		return f.freshList(result)
	case f.req.Is("initialize"):
		return f.ServedCapabilities(result), nil
	case f.req.IsTaskRequest(), f.beginsTask():
		return f.taskResult(result)
	}
	f.NoteReply(mcp.Reply{ToolError: string(result.Get("isError")) == "true"})
	return result, nil
}

// StartCopy prepares c to copy the response byte for byte, except for the parts that belong to this caller alone: it encrypts the
// requestState or task id, and makes the cacheScope private.
func (f *Filter) StartCopy(c *mcp.ReplyCopier, dst io.Writer) {
	c.Start(dst, f.req.IDs(), f)
	c.IsCacheable = f.req.Modern && f.req.Is("resources/read") // the other cacheable results are parsed
}

// sealReply copies a response that has been read completely.
func (f *Filter) sealReply(body []byte) ([]byte, error) {
	out := sliceWriter(make([]byte, 0, len(body)))
	var copier mcp.ReplyCopier
	f.StartCopy(&copier, &out)
	if _, err := copier.Write(body); err != nil {
		return nil, err
	}
	if err := copier.Close(); err != nil {
		return nil, err
	}
	f.NoteReply(copier.Reply)
	return out, nil
}

type sliceWriter []byte

func (w *sliceWriter) Write(p []byte) (int, error) {
	*w = append(*w, p...)
	return len(p), nil
}

// Seals implements mcp.Sealer.
func (f *Filter) Seals(member string) bool {
	return f.req.Modern && mcp.MayAskForInput(f.req.Message.Method) && (member == mcp.MemberState || f.req.Is("tools/call"))
}

// Seal implements mcp.Sealer.
func (f *Filter) Seal(member, value string) (string, error) {
	if member == mcp.MemberTask {
		return f.Sealer.SealTask(f.req, f.State.Read(), value, pipeline.Location{})
	}
	return f.Sealer.SealState(f.req, pipeline.RequestState, value)
}

// NoteReply records for the audit log whether a reply is an error, a failed tool call or a request for input.
func (f *Filter) NoteReply(r mcp.Reply) {
	switch {
	case r.IsError:
		f.outcome.Status = pipeline.RPCError
		f.outcome.Code = r.Code
	case r.ToolError:
		f.outcome.Status = pipeline.ToolError
	case r.ResultType == "input_required":
		f.outcome.Status = pipeline.InputRequired
	}
}

// ServedCapabilities returns the result of initialize or server/discover without the capabilities whose methods the gateway would refuse.
func (f *Filter) ServedCapabilities(result mcp.Object) mcp.Object {
	announced, err := mcp.ParseObject(result.Get("capabilities"))
	if err != nil {
		return result
	}
	extra := permit.ExtraMethods(f.State.Read(), f.req.Upstream)
	isForwarded := func(methodPrefix string) bool {
		return slices.ContainsFunc(extra, func(method string) bool { return strings.HasPrefix(method, methodPrefix) })
	}
	var served mcp.Object
	for _, m := range announced {
		switch m.Name {
		case "tools", "prompts", "resources", "completions", "logging", "experimental":
		case "tasks":
			m.Value = without(m.Value, "list")
		case "extensions":
			extensions := mcp.Extensions(m.Value, extra)
			if skills := extensions.Get(mcp.ExtensionSkills); skills != nil && !isForwarded("resources/directory/") {
				extensions = extensions.Set(mcp.ExtensionSkills, without(skills, "directoryRead"))
			}
			m.Value = extensions.JSON()
			if len(extensions) == 0 {
				continue
			}
		default:
			if !isForwarded(m.Name + "/") {
				continue
			}
		}
		served = append(served, m)
	}
	return result.Set("capabilities", served.JSON())
}

// without returns the JSON object v without the given member. If v is not an object, it is returned unchanged.
func without(v jsontext.Value, member string) jsontext.Value {
	o, err := mcp.ParseObject(v)
	if err != nil {
		return v
	}
	return o.Set(member, nil).JSON()
}

// UpstreamParams returns the request's params for the upstream. It decrypts the cursor, requestState and task ids, which the gateway
// encrypted before the client got them.
func (f *Filter) UpstreamParams() (mcp.Object, error) {
	m := f.req.Message
	params, err := f.WithUpstreamCursor(m.ParamMembers())
	if err != nil {
		return nil, err
	}
	if m.HasState {
		state, err := f.Sealer.OpenState(f.req, pipeline.RequestState)
		if err != nil {
			return nil, err
		}
		params = params.Set("requestState", mcp.Quote(state))
	}
	return f.WithUpstreamTaskIDs(params), nil
}

// WithUpstreamCursor replaces the encrypted cursor in params with the upstream's original, if the request has a cursor.
func (f *Filter) WithUpstreamCursor(params mcp.Object) (mcp.Object, error) {
	if f.req.Message.Cursor == "" {
		return params, nil
	}
	cursor, err := f.upstreamCursor()
	return params.Set("cursor", mcp.Quote(cursor)), err
}

func (f *Filter) upstreamCursor() (string, error) {
	if f.req.Message.Cursor == "" {
		return "", nil
	}
	return f.Sealer.OpenState(f.req, pipeline.Cursor)
}
