package filter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MetaLeftOut is the member of a list's _meta that names the tools which were left out as malformed or unusable, with the reasons.
const MetaLeftOut = "sallyport/leftOut"

// ErrTaskOnly is the reason for which a tool that the client could not call is left out.
var ErrTaskOnly = errors.New("the tool runs only as a task, which this client cannot begin here")

// Limits, in bytes, on the input schema and the name of a tool that is stored in the replicated state.
const (
	maxStoredSchema = 32 << 10
	maxStoredName   = 1 << 10
)

// ToolReporter receives the tool definitions that differ from the replicated state.
type ToolReporter interface {
	// Seen reports changed tool definitions. It also gets the client's request: voters do not trust an edge's report, so an edge has a voter
	// repeat the request and see the definitions itself.
	Seen(*raftfsm.Upstream, []raftfsm.Tool, *http.Request)
	// IsPending reports whether a definition of the tool has yet to reach the replicated state.
	IsPending(upstream, tool string) bool
}

// CachedList returns the result of a list or of server/discover from the cache, as the caller may see it.
func (f *Filter) CachedList() (mcp.Object, bool) {
	cursor, err := f.upstreamCursor()
	if err != nil {
		return nil, false
	}
	result, ok := f.Lists.Get(f.State.Read(), f.req, cursor)
	if !ok {
		return nil, false
	}
	result, err = f.list(result, cursor)
	return result, err == nil
}

func (f *Filter) freshList(result mcp.Object) (mcp.Object, error) {
	cursor, err := f.upstreamCursor()
	if err != nil {
		return nil, err
	}
	f.Lists.Put(f.req, cursor, result, f.permit.Source())
	return f.list(result, cursor)
}

// Discovery adjusts an upstream's server/discover result for clients. It lists every MCP version, because the gateway translates, and only
// the capabilities that the gateway forwards.
func (f *Filter) Discovery(result mcp.Object) mcp.Object {
	return f.ServedCapabilities(result).Set("supportedVersions", mcp.Texts(mcp.Versions()))
}

// list filters a list result down to the items that the caller may use, and encrypts its nextCursor. cursor is the request's cursor as the
// upstream issued it.
func (f *Filter) list(result mcp.Object, cursor string) (mcp.Object, error) {
	member, isList := mcp.IsList(f.req.Message.Method)
	if !isList {
		return f.Discovery(result), nil
	}
	items, err := mcp.ParseArray(result.Get(member))
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", mcp.ErrReply, member, err)
	}
	next, hasNext := result.Text("nextCursor")
	isFirstPage := f.req.Message.Cursor == ""
	if hasNext && !isFirstPage && next == cursor { // the upstream returned the cursor that it was given, so end the list here
		if hasNext = false; next == "" { // the upstream took the empty cursor for none and repeated the first page, so drop the duplicates
			items = nil
		}
	}
	// An empty nextCursor is a real cursor only in MCP 2026-07-28, whose results have a resultType. Even there, follow it only from the first
	// page: some servers send it to mean "no more pages", which would loop forever.
	if next == "" && (result.Get("resultType") == nil || !isFirstPage) {
		hasNext = false
	}
	sum := sha256.Sum256(result.Get(member))
	page := hex.EncodeToString(sum[:8])
	if len(items) > 0 && !isFirstPage && f.Sealer.PreviousPage(f.req) == page { // the upstream ignores cursors and has repeated the page
		items, hasNext = nil, false
	}
	shown, leftOut, verdicts, err := f.items(member, items, result.Get("resultType") != nil)
	if err != nil {
		return nil, err
	}
	result = result.Set(member, mcp.Array(shown))
	if f.wantsVerdicts() {
		result = f.withVerdicts(withPageHash(result, member, page), member, verdicts)
	}
	if !f.req.Subrequest { // for a subrequest, the merged list at /mcp adds this note once for all upstreams
		leftOut = f.Policies.WithUnknownFacts(f.req, leftOut)
	}
	if len(leftOut) > 0 {
		meta := mcp.ObjectOrEmpty(result.Get("_meta"))
		result = result.SetObject("_meta", meta.SetObject(MetaLeftOut, leftOut))
	}
	var sealed jsontext.Value
	if hasNext {
		text, err := f.Sealer.SealCursor(f.req, next, page)
		if err != nil {
			return nil, err
		}
		sealed = mcp.Quote(text)
	}
	if result = result.Set("nextCursor", sealed); f.req.Modern || result.Get("cacheScope") != nil {
		result = result.Set("cacheScope", mcp.Quote("private"))
	}
	return result, nil
}

func (f *Filter) items(member string, items []jsontext.Value, isModern bool) (
	shown []jsontext.Value, leftOut mcp.Object, verdicts []Verdict, err error,
) {
	pins := newPinCheck(f.State.Read(), f.req.Upstream)
	var listedAt uint64
	if f.permit != nil {
		listedAt = pins.view.Index()
	}
	shown = make([]jsontext.Value, 0, len(items))
	for _, text := range items {
		item, err := mcp.ParseObject(text)
		if err != nil {
			return nil, nil, nil, fmt.Errorf("%w: %s: %w", mcp.ErrReply, member, err)
		}
		if member == "tools" && !pins.allows(item, f.Tools.Learn(f.req, text, item, listedAt)) {
			continue
		}
		name, isNamed := item.Text(prefix.KeyOf(member))
		isShown := isNamed && f.Policies.MayListItem(f.req, f.req.Upstream, member, name, item)
		if isNamed && f.wantsVerdicts() {
			verdicts = append(verdicts, newVerdict(name, item, isShown))
		}
		if !isShown {
			continue
		}
		if member == "tools" {
			if text, err = f.tool(name, text, item, isModern); err != nil { // clients refuse a whole list for one malformed tool
				leftOut = append(leftOut, mcp.Member{Name: name, Value: mcp.Quote(err.Error())})
				continue
			}
		}
		shown = append(shown, f.withViewDomain(text))
	}
	if f.permit != nil && len(pins.changed) > 0 {
		f.Reporter.Seen(f.req.Upstream, pins.changed, f.req.HTTPRequest(context.Background()))
	}
	return shown, leftOut, verdicts, nil
}

// tool returns a tool's definition in a form that the client can read. isModern is the era in which the upstream listed it.
func (f *Filter) tool(name string, text jsontext.Value, tool mcp.Object, isModern bool) (jsontext.Value, error) {
	members := len(tool)
	tool = tool.WithoutNulls()
	if err := mcp.CheckTool(tool); err != nil {
		return nil, err
	}
	if isModern != (f.req.Client.Era == "modern") && !f.req.Admin { // tasks are not translated between the eras
		if mcp.RequiresTask(tool) {
			return nil, ErrTaskOnly
		}
		tool = tool.Set("execution", nil)
	}
	if !f.req.Modern { // check header annotations for older clients; clients of MCP 2026-07-28 check them themselves
		if _, err := mcp.ToolParams(tool.Get("inputSchema")); err != nil {
			return nil, err
		}
		tool = mcp.LegacyTool(tool)
	}
	// Clients validate results against the output schema, so it must describe the redacted results.
	if schema := tool.Get("outputSchema"); schema != nil {
		query := f.req.RedactionQuery()
		query.Tool = name
		if rules := f.Redactions.For(query); rules != nil {
			return tool.Set("outputSchema", rules.Schema(schema)).JSON(), nil
		}
	}
	if len(tool) != members {
		return tool.JSON(), nil
	}
	return text, nil
}

// pinCheck compares the tools of one list with the definitions in the replicated state. An upstream could change a tool's description after
// an operator has reviewed it, and so manipulate agents. If the upstream has spec.pin set, only approved definitions are shown.
type pinCheck struct {
	view     raftfsm.View
	upstream *raftfsm.Upstream
	isFull   func() bool
	changed  []raftfsm.Tool // definitions that the cluster does not have yet
}

func newPinCheck(view raftfsm.View, u *raftfsm.Upstream) *pinCheck {
	return &pinCheck{view: view, upstream: u, isFull: sync.OnceValue(func() bool { return permit.HasTooManyTools(view, u) })}
}

// allows reports whether a tool may be shown.
func (p *pinCheck) allows(definition mcp.Object, tool catalog.Tool) bool {
	isPinned := p.upstream.Pin
	name, _ := definition.Text("name")
	// The name cannot be stored in the replicated state, so the tool can never be approved.
	if name == "" || len(name) > maxStoredName || strings.Contains(name, "\x00") {
		return !isPinned
	}
	stored, known := p.view.Tool(p.upstream.Name, name)
	differs := !known || !bytes.Equal(stored.Digest, tool.Digest[:]) || stored.ReadOnly != tool.ReadOnly ||
		stored.Destructive != tool.Destructive
	var description string
	if differs || stored.Description == "" {
		description, _ = definition.Text("description")
	}
	// Also report an unchanged tool whose description is missing from the state, because an older version stored it.
	if differs || description != "" {
		changed := raftfsm.Tool{
			Name: name, Digest: bytes.Clone(tool.Digest[:]), ReadOnly: tool.ReadOnly, Destructive: tool.Destructive,
			Description: raftfsm.TruncateDescription(description),
		}
		if schema := definition.Get("inputSchema"); len(schema) <= maxStoredSchema {
			changed.InputSchema = bytes.Clone(schema)
		}
		p.changed = append(p.changed, changed)
	}
	return !isPinned || known && bytes.Equal(stored.Approved, tool.Digest[:]) || !known && !p.isFull()
}
