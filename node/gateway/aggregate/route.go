package aggregate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Route finds the upstream that a message at /mcp names, and returns the request as if it had been sent to that upstream.
// A request that names no upstream is returned unchanged.
func (a *Aggregate) Route(guard *access.Guard, req *pipeline.Request) (*pipeline.Request, error) {
	if !req.WantsResponse() || isSearchTool(req, findToolsName) {
		return req, nil
	}
	if a.isBareRead(req) {
		return a.routeBareRead(guard, req)
	}
	if !isSearchTool(req, callToolName) {
		return a.route(guard, req)
	}
	params := req.Message.ParamMembers()
	name, _, err := unwrapCall(params)
	if err == nil && !a.namesUsableUpstream(req, name) {
		err = a.explainUnknownName(guard.Context(), req, guard, name)
	}
	if err == nil {
		req, err = a.route(guard, req)
	}
	return req, pipeline.ForModel(err)
}

// namesUsableUpstream reports whether a tool's name at /mcp leads to an upstream. For one that the caller cannot use, it is false unless
// the denial would tell the caller why.
func (a *Aggregate) namesUsableUpstream(req *pipeline.Request, shown string) bool {
	view := a.state.Read()
	if set := scopeOf(view, req).set; set != nil {
		if _, _, isAlias := toolset.ResolveAlias(set, toolset.Tool, shown); isAlias {
			return true
		}
	}
	name, _, isPrefixed := prefix.SplitName(shown)
	u, exists := view.Upstream(name)
	if !isPrefixed || !exists {
		return false
	}
	return a.filters.Policies.MayUse(req, u) || a.filters.Policies.UnknownFacts(req, u) != ""
}

func (a *Aggregate) route(guard *access.Guard, req *pipeline.Request) (*pipeline.Request, error) {
	name, params, err := a.resolve(guard, req)
	if name == "" || err != nil {
		return req, err
	}
	view := a.state.Read()
	u, ok := a.recent.Find(view, name, raftfsm.View.Upstream)
	if !ok {
		return req, pipeline.NoUpstream(name)
	}
	routed, err := req.WithParams(params)
	if err != nil {
		return req, err
	}
	if !scopeOf(view, req).allows(u, routed.Message) {
		if !a.filters.Policies.MayUse(req, u) {
			return req, pipeline.NoUpstream(name)
		}
		return req, invalidParams("this item is not served at this address: use what its lists show, or /mcp")
	}
	routed.Upstream = u
	if req.IsTaskRequest() {
		routed.TaskHandle = req.Message.TaskID
	}
	if isSearchTool(req, callToolName) {
		routed.ArgumentsChanged, routed.ViaSearch = true, true
	}
	return routed, nil
}

func invalidParams(message string) error { return pipeline.Invalid(mcp.CodeInvalidParams, message) }

// resolve returns the upstream whose tool, prompt, resource or task a message names, or "" if it names none. In the returned params, the
// item has the name that the upstream uses.
func (a *Aggregate) resolve(guard *access.Guard, req *pipeline.Request) (upstream string, params mcp.Object, err error) {
	m := req.Message
	params = m.ParamMembers()
	var name string
	switch m.Method {
	case "tools/call", "prompts/get":
		if name = m.Name; isSearchTool(req, callToolName) {
			if name, params, err = unwrapCall(params); err != nil {
				return "", nil, err
			}
		}
		upstream, name, err = a.resolveName(guard, req, kindOf(m.Method), name)
		params = params.Set("name", mcp.Quote(name))
	case "resources/read", "skills/get":
		upstream, name, err = resolveURI(m.URI)
		params = params.Set("uri", mcp.Quote(name))
	case "completion/complete":
		member := "uri"
		if m.Ref.Type == "ref/resource" {
			upstream, name, err = resolveURI(m.Ref.URI)
		} else {
			member = "name"
			upstream, name, err = a.resolveName(guard, req, toolset.Prompt, m.Ref.Name)
		}
		ref := mcp.ObjectOrEmpty(params.Get("ref"))
		params = params.SetObject("ref", ref.Set(member, mcp.Quote(name)))
	case "tasks/get", "tasks/update", "tasks/cancel", "tasks/result":
		if !req.IsTaskRequest() { // the method does not exist in the client's era
			break
		}
		var task pipeline.Task
		task, err = a.filters.Sealer.OpenTask(req, m.TaskID)
		upstream, _, _ = prefix.SplitName(task.Tool)
		params = params.Set("taskId", mcp.Quote(task.ID))
	}
	return upstream, params, err
}

func resolveURI(prefixed string) (upstream, uri string, err error) {
	upstream, uri, ok := prefix.SplitURI(prefixed)
	if !ok {
		err = invalidParams(addressAdvice)
	}
	return upstream, uri, err
}

// resolveName finds the upstream of a tool or prompt, and the name that it has there.
func (a *Aggregate) resolveName(guard *access.Guard, req *pipeline.Request, kind toolset.Kind, shown string) (upstream, name string,
	err error,
) {
	view := a.state.Read()
	if set := scopeOf(view, req).set; set != nil {
		if upstream, name, ok := toolset.ResolveAlias(set, kind, shown); ok {
			return upstream, name, nil
		}
	}
	upstream, name, isPrefixed := prefix.SplitName(shown)
	u, exists := a.recent.Find(view, upstream, raftfsm.View.Upstream)
	if kind == toolset.Tool && !exists && !isSearchTool(req, callToolName) {
		if u := a.upstreamOfView(req, shown); u != nil {
			return u.Name, shown, nil
		}
	}
	if !isPrefixed {
		return "", "", invalidParams(fmt.Sprintf(
			"there is no %q: names consist of the server's and the item's name, such as crm__get_customer, as the lists show them", shown,
		))
	}
	if exists && toolname.MayBeShortened(shown) && a.filters.Policies.MayUse(req, u) {
		full, err := a.fullName(guard, req, kind, u, shown)
		return upstream, cmp.Or(full, name), err // if no full name was found, the name was not shortened and merely ends like a hash
	}
	return upstream, name, nil
}

// fullName returns the upstream's own name for a tool or prompt whose name /mcp has shortened with a hash (see prefix.Name). It returns ""
// if no item matches.
func (a *Aggregate) fullName(guard *access.Guard, req *pipeline.Request, kind toolset.Kind, u *raftfsm.Upstream, shown string) (string,
	error,
) {
	matches := func(name string) bool { return slices.Contains(toolname.Spellings(u.Name, name), shown) }
	method := "prompts/list"
	if kind == toolset.Tool {
		if name, ok := a.catalog.Tools.FullName(req, u, shown); ok {
			return name, nil
		}
		if u.PerUser() { // check the known tools first, because this upstream cannot be listed until the user connects an account
			if matches(pipeline.ConnectTool(u)) {
				return pipeline.ConnectTool(u), nil
			}
			for tool := range a.state.Read().Tools(u.Name) {
				if matches(tool.Name) {
					return tool.Name, nil
				}
			}
		}
		method = "tools/list"
	}
	admission, err := req.AdmitLookup(u.Name)
	if err != nil {
		return "", err
	}
	defer admission.Release()
	r := a.newReader(req, guard)
	got := r.load(guard.Context(), r.demand(u, method))
	if got.list == nil {
		return "", invalidParams(got.err.Error())
	}
	for item := range got.list.Items() {
		if matches(item.Name) && r.mayList(u, method, item) {
			return item.Name, nil
		}
	}
	return "", nil
}

// upstreamOfView finds the upstream for a tool name that lacks the UPSTREAM__ prefix. Such calls come from views, the embedded web pages of
// MCP Apps, which know only their own server's tool names. It returns nil unless exactly one upstream fits.
func (a *Aggregate) upstreamOfView(req *pipeline.Request, tool string) (found *raftfsm.Upstream) {
	for _, u := range a.Usable(req) {
		if a.catalog.Tools.IsCallableByView(req, u, tool) {
			if found != nil {
				return nil
			}
			found = u
		}
	}
	return found
}
