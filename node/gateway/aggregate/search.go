package aggregate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/gateway/search"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An agent in search mode sees only the tools find_tools and call_tool, instead of every upstream's tools. find_tools searches the tools
// that the upstreams have listed for this caller. Route rewrites call_tool into a call of the tool that it names, so policies and the audit
// log see the real tool.
const (
	findToolsName = "find_tools"
	callToolName  = "call_tool"

	findDescription = "Search the available tools by keywords: say what you want to do, and with which system if you know. " +
		"Returns the definitions of the best matches, for call_tool. If none fits, search with other words."
	findSchema = `{"type":"object","properties":{"query":{"type":"string"},` +
		`"limit":{"type":"integer","minimum":1,"maximum":25,"default":10}},"required":["query"]}`
	// call_tool is marked destructive whatever it calls, so that a client's "always allow" for harmless tools does not cover it.
	callDefinition = `{"name":"call_tool","description":"Call a tool that find_tools has returned.","inputSchema":{"type":"object",` +
		`"properties":{"name":{"type":"string"},"arguments":{"type":"object","additionalProperties":true,` +
		`"description":"As the tool's inputSchema describes them."}},"required":["name"]},` +
		`"annotations":{"readOnlyHint":false,"destructiveHint":true,"openWorldHint":true}}`

	defaultResults, maxResults = 10, 25
	// maxDescription limits the description of find_tools, which names upstreams. With some models, OpenAI's API refuses a request that has
	// a longer one (getsentry/sentry-mcp, issue 106).
	maxDescription = 1024
	// maxCandidates is how many tools are suggested for a name that lacks its upstream.
	maxCandidates = 5
)

func usesSearch(req *pipeline.Request) bool {
	return req.Scope.Tools == "search" || (req.Scope.Tools == "" && req.Caller.Agent.SearchTools)
}

func isSearchTool(req *pipeline.Request, tool string) bool {
	return req.Is("tools/call") && req.Message.Name == tool && usesSearch(req)
}

// unwrapCall returns the tool that call_tool names, and the params with that tool's arguments.
func unwrapCall(params mcp.Object) (name string, _ mcp.Object, _ error) {
	outer := mcp.ObjectOrEmpty(params.Get("arguments"))
	outer = outer.WithoutNulls()
	name, isNamed := outer.Text("name")
	arguments := outer.Get("arguments")
	if text, isText := outer.Text("arguments"); isText { // many models write a nested object as JSON text
		arguments = jsontext.Value(strings.TrimSpace(text))
	}
	if len(arguments) == 0 {
		arguments = jsontext.Value("{}")
	}
	// Refuse a tool argument placed next to "name" instead of inside "arguments". It would be dropped, and the tool would run without it.
	hasStray := slices.ContainsFunc(outer, func(m mcp.Member) bool { return m.Name != "name" && m.Name != "arguments" })
	if !isNamed || hasStray || arguments.Kind() != '{' || !arguments.IsValid() {
		return "", nil, invalidParams(`call_tool takes {"name": "a name from find_tools", "arguments": {...}}, with all of the tool's ` +
			`arguments in that one JSON object`)
	}
	return name, params.Set("arguments", arguments), nil
}

// isForModel reports whether a client may offer a tool to its model. MCP Apps lets a server reserve tools for its embedded web pages
// (views).
func isForModel(tool mcp.Object) bool {
	meta := mcp.ObjectOrEmpty(tool.Get("_meta"))
	ui := mcp.ObjectOrEmpty(meta.Get("ui"))
	return ui.Get("visibility").Kind() != '[' || slices.Contains(mcp.TextsOf(ui.Get("visibility")), "model")
}

// CheckModelMayCall lets call_tool run only the tools that find_tools could return. The host cannot keep the model from a tool that is
// reserved for a view, because it never sees the tool's definition. req has been routed and authorized.
func (a *Aggregate) CheckModelMayCall(ctx context.Context, req *pipeline.Request, guard *access.Guard) error {
	r, u, tool := a.newReader(req, guard), req.Upstream, req.Message.Name
	r.req.CallerCharged, r.req.UpstreamCharged = true, true
	lookUp := func(got loaded) (exists, hidden bool) {
		listing, _ := r.listingOf(got, "tools/list")
		return listing.Index().Lookup(tool)
	}
	// Unlike find_tools, this accepts a list from before the client's last call, if that has the tool.
	var exists, hidden bool
	if got, ok := r.stored(r.toolsForCall(u, catalog.ShareTime)); ok {
		exists, hidden = lookUp(got)
	}
	if !exists {
		d := r.demand(u, "tools/list")
		d.query.After = a.lastUse(req, u).ended
		got := r.load(ctx, d)
		exists, hidden = lookUp(got)
		if got.err != nil && !exists {
			return got.err
		}
	}
	switch name := prefix.Name(u.Name, tool); {
	case !exists:
		return pipeline.ForModel(invalidParams("there is no tool " + name + ": use a name that find_tools has returned"))
	case hidden:
		return pipeline.ForModel(invalidParams("the tool " + name + " is reserved for its view, and cannot be called through call_tool"))
	}
	return nil
}

// explainUnknownName returns the failure of a call_tool whose name does not begin with an upstream that the caller may use. The upstream
// is never guessed, since another one may have a tool of that name too. The model gets the candidates instead.
func (a *Aggregate) explainUnknownName(ctx context.Context, req *pipeline.Request, guard *access.Guard, shown string) error {
	admission, err := req.AdmitLookup("")
	if err != nil {
		return err
	}
	defer admission.Release()
	charged, query := *req, shown
	charged.CallerCharged = true
	if _, name, isPrefixed := prefix.SplitName(shown); isPrefixed {
		query = name
	}
	found, err := a.search(ctx, &charged, guard, query, maxCandidates)
	if err != nil {
		return err
	}
	message := fmt.Sprintf("there is no tool %q: use a name that find_tools has returned", pipeline.Truncate(shown, maxReasonBytes))
	candidates := a.similarTools(req, guard, shown, true) // the search finds whole words only
	for _, hit := range found.hits {
		definition := mcp.ObjectOrEmpty(hit.Definition)
		name, _ := definition.Text("name")
		if len(candidates) < maxCandidates && !slices.Contains(candidates, name) {
			candidates = append(candidates, name)
		}
	}
	if len(candidates) > 0 {
		message += ". Candidates: " + strings.Join(candidates, ", ")
	}
	return invalidParams(message)
}

// listSearchTools answers tools/list in search mode: find_tools, call_tool, and the tools that an operator has pinned to be always listed.
// It asks only the upstreams that have such tools.
func (a *Aggregate) listSearchTools(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	before := a.newReader(req, out.Guard)
	usable, pinned := a.Usable(before.req), a.pinnedTools(req)
	offered := a.hashOffered(req, usable)
	var names []string
	for _, u := range usable {
		names = append(names, u.Name)
	}
	withPinned := slices.DeleteFunc(usable, func(u *raftfsm.Upstream) bool { return !pinned.covers(u) })
	lists, err := before.loadForClient(ctx, req, withPinned)
	if err != nil {
		return err
	}
	page := a.newMergedPage(req, out.Guard, offered)
	page.ttl = 0
	page.addItems(content.Run{Joined: findDefinition(names)})
	page.addItems(content.Run{Joined: []byte(callDefinition)})
	for _, got := range lists {
		for _, item := range page.serve(got).Items {
			if slices.ContainsFunc(pinned, func(id string) bool { return toolname.Selects(id, got.Name, item.Name) }) {
				page.addItems(content.Run{Joined: item.Definition})
			}
		}
	}
	return page.send(ctx, out)
}

// toolIDs holds names of tools, and patterns for them.
type toolIDs []string

func (ids toolIDs) covers(u *raftfsm.Upstream) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return toolname.SelectsUpstream(id, u.Name) })
}

func (a *Aggregate) pinnedTools(req *pipeline.Request) toolIDs {
	pinned := slices.Clone(req.Caller.Agent.PinnedTools)
	if set := scopeOf(a.state.Read(), req).set; set != nil {
		for _, item := range set.Items {
			if item.Pinned {
				pinned = append(pinned, item.Tool)
			}
		}
	}
	return pinned
}

func findDefinition(upstreams []string) []byte {
	const start, separator, more = findDescription + " Systems: ", ", ", "and more"
	room := maxDescription - len(start+more+".")
	for i, name := range upstreams {
		room -= len(name + separator)
		if room < 0 {
			upstreams = append(upstreams[:i], more)
			break
		}
	}
	find := mcp.Object{
		{Name: "name", Value: mcp.Quote(findToolsName)},
		{Name: "description", Value: mcp.Quote(start + cmp.Or(strings.Join(upstreams, separator), "none") + ".")},
		{Name: "inputSchema", Value: jsontext.Value(findSchema)},
		{Name: "annotations", Value: jsontext.Value(`{"readOnlyHint":true,"openWorldHint":false}`)},
	}
	return find.JSON()
}

// findTools answers find_tools.
func (a *Aggregate) findTools(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	in := struct {
		Query string
		Limit float64
	}{Limit: defaultResults}
	if json.Unmarshal(req.Message.Arguments, &in) != nil || strings.TrimSpace(in.Query) == "" || in.Limit < 1 {
		return pipeline.ForModel(invalidParams(`find_tools takes {"query": "what you want to do", "limit": 10}`))
	}
	found, err := a.search(ctx, req, out.Guard, in.Query, int(min(in.Limit, maxResults)))
	if err == nil {
		_, err = out.Guard.Check()
	}
	if err != nil {
		return err
	}
	var tools []jsontext.Value
	for _, hit := range found.hits {
		tools = append(tools, hit.Definition)
	}
	answer := mcp.Object{{Name: "tools", Value: mcp.Array(tools)}}.SetObject("unavailable", found.missing).JSON()
	result := mcp.Object{{Name: "content", Value: pipeline.TextContent(string(answer))}, {Name: "structuredContent", Value: answer}}
	return out.Result(req, result.SetObject("_meta", mcp.Object{}.SetObject(metaOutdated, found.outdated)))
}

// searchResult holds the tools that match a query best.
type searchResult struct {
	hits []content.ShownItem
	// missing names the upstreams that could not be searched, and outdated those whose last good list stood in, each with the reason.
	missing, outdated mcp.Object
}

// search searches the caller's tools.
func (a *Aggregate) search(ctx context.Context, req *pipeline.Request, guard *access.Guard, query string, limit int) (searchResult, error) {
	r := a.newReader(req, guard)
	lists, err := r.fanOut(ctx, a.Usable(r.req), func(u *raftfsm.Upstream) *demand {
		d := r.recentTools(r.target(u), catalog.ShareTime)
		d.query.After = a.lastUse(req, u).ended
		return d
	})
	if err != nil {
		return searchResult{}, err
	}
	r = a.newReader(req, guard) // the policies may have changed during the wait
	found := searchResult{missing: a.unknownUpstreams(req)}
	var indexes []*search.Index
	for _, got := range lists {
		listing, err := r.listingOf(got, "tools/list")
		if err == nil && asksToConnect(got.Upstream, got.list) { // no query would find that tool
			connect := prefix.Name(got.Name, pipeline.ConnectTool(got.Upstream))
			err = fmt.Errorf("the user has no account there yet: the tool %s says how to connect one", connect)
		}
		if err != nil {
			found.missing = append(found.missing, unavailable(got.Name, err))
			continue
		}
		if got.err != nil {
			found.outdated = append(found.outdated, unavailable(got.Name, got.err))
		}
		indexes = append(indexes, listing.Index())
	}
	found.hits = search.Rank(indexes, query, limit)
	return found, nil
}
