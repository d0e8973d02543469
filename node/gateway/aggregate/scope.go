package aggregate

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ParseScope returns the selection of upstreams and tools that a request's URL makes, with a tool set in its path and with its query.
func ParseScope(view raftfsm.View, toolsetName, rawQuery string) (pipeline.Scope, error) {
	s := pipeline.Scope{Toolset: toolsetName}
	if toolsetName != "" {
		if _, ok := view.Toolset(toolsetName); !ok {
			return s, pipeline.Problem(http.StatusNotFound, "no_such_toolset", "there is no tool set of that name: /mcp has all that you may use")
		}
	}
	if rawQuery == "" {
		return s, nil
	}
	query, _ := url.ParseQuery(rawQuery) // ignore malformed parameters, because clients add their own
	s.Tools = query.Get("tools")
	s.Upstreams = strings.Fields(strings.ReplaceAll(strings.Join(query["upstreams"], " "), ",", " "))
	switch {
	case query.Has("tools") && s.Tools != "list" && s.Tools != "search":
		return s, pipeline.Problem(http.StatusBadRequest, "invalid_query", "the parameter tools must be list or search")
	case query.Has("upstreams") && len(s.Upstreams) == 0:
		return s, pipeline.Problem(http.StatusBadRequest, "invalid_query", "the parameter upstreams is empty: write ?upstreams=crm,calendar")
	}
	return s, nil
}

// scope is the selection of upstreams and items that a request's URL makes, with the current definition of its tool set.
type scope struct {
	upstreams []string
	set       *raftfsm.Toolset // nil if the URL names no tool set
}

func scopeOf(view raftfsm.View, req *pipeline.Request) scope {
	s := scope{upstreams: req.Scope.Upstreams}
	if req.Scope.Toolset != "" {
		var ok bool
		s.set, ok = view.Toolset(req.Scope.Toolset)
		if !ok {
			s.set = &raftfsm.Toolset{} // the tool set was deleted while a stream was open, so select nothing
		}
	}
	return s
}

func (s scope) covers(u *raftfsm.Upstream) bool {
	return (len(s.upstreams) == 0 || slices.Contains(s.upstreams, u.Name)) && (s.set == nil || toolset.Covers(s.set, u))
}

// find reports whether a tool, prompt or resource is selected, and returns the tool set's entry for it. Items that the selected tools may
// need are always included: the tool that connects a user's account, and the ui:// resources of MCP Apps.
func (s scope) find(kind toolset.Kind, u *raftfsm.Upstream, name string) (entry raftfsm.ToolsetItem, isIncluded bool) {
	if s.set == nil {
		return entry, s.covers(u)
	}
	entry, isIncluded = toolset.Find(s.set, kind, u, name)
	isConnectTool := kind == toolset.Tool && u.PerUser() && name == pipeline.ConnectTool(u)
	isView := kind == toolset.Resource && strings.HasPrefix(name, prefix.ViewScheme)
	return entry, (isIncluded || isConnectTool || isView) && s.covers(u)
}

// allows reports whether the item that a message names is selected. The message must already use the upstream's own names, without
// prefixes.
func (s scope) allows(u *raftfsm.Upstream, m *mcp.Message) bool {
	if strings.HasPrefix(m.Method, "tasks/") {
		return true // the selection was checked for the tool call that created the task
	}
	kind, name := kindOf(m.Method), m.Name
	switch {
	case m.Method == "completion/complete" && m.Ref.Type == "ref/resource":
		name = m.Ref.URI
	case m.Method == "completion/complete":
		kind, name = toolset.Prompt, m.Ref.Name
	case kind == toolset.Resource:
		name = m.URI
	}
	_, isIncluded := s.find(kind, u, name)
	return isIncluded
}

func kindOf(method string) toolset.Kind {
	switch kind, _, _ := strings.Cut(method, "/"); kind {
	case "tools":
		return toolset.Tool
	case "prompts":
		return toolset.Prompt
	}
	return toolset.Resource
}

// selectionVersion returns a string that changes whenever an operator edits the request's tool set, or the agent's settings for search and
// pinned tools.
func selectionVersion(view raftfsm.View, req *pipeline.Request) (version string) {
	if set, ok := view.Toolset(req.Scope.Toolset); ok {
		version = fmt.Sprint(set.ModifyIndex)
	}
	if agent, ok := view.Agent(req.Caller.Agent.Name); ok {
		version += fmt.Sprint(agent.SearchTools, agent.PinnedTools)
	}
	return version
}

// unknownUpstreams reports the names in ?upstreams= that the caller cannot use, so that a typo does not look like an empty server.
func (a *Aggregate) unknownUpstreams(req *pipeline.Request) (missing mcp.Object) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(req.Scope.Upstreams))) {
		if u, ok := a.state.Read().Upstream(name); !ok || (!a.filters.Policies.MayUse(req, u) && a.filters.Policies.UnknownFacts(req, u) == "") {
			missing = append(missing, unavailable(name, pipeline.NoUpstream(name)))
		}
	}
	return a.filters.Policies.WithUnknownFacts(req, missing)
}
