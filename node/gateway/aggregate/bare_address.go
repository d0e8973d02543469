package aggregate

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// At /mcp, the gateway prefixes each resource's URI with the name of its upstream. But a tool's description may tell the model to read a
// resource by the upstream's own URI, without the prefix. This file finds the upstream of such a bare address. The model will act on what
// it reads there, so one upstream must never get the reads that are meant for another.

const (
	listResources = "resources/list"
	listTemplates = "resources/templates/list"
	addressAdvice = "resources have addresses such as crm+file:///x here, as resources/list shows them"
)

var errStopped = pipeline.NewFault("is under an emergency stop")

// isBareRead reports whether a request reads a resource whose address names no upstream. An upstream that the caller may not use still
// counts as named, or another one could list addresses with its prefix.
func (a *Aggregate) isBareRead(req *pipeline.Request) bool {
	if !req.Is("resources/read") {
		return false
	}
	name, _, isPrefixed := prefix.SplitURI(req.Message.URI)
	_, exists := a.state.Read().Upstream(name)
	return !isPrefixed || !exists
}

// routeBareRead routes a read as if the client had sent the prefix of the one upstream that lists the address.
func (a *Aggregate) routeBareRead(guard *access.Guard, req *pipeline.Request) (*pipeline.Request, error) {
	if permit.LacksScope(req) {
		return req, nil // Handle answers with the challenge
	}
	admission, err := req.AdmitLookup("")
	if err != nil {
		return req, err
	}
	defer admission.Release()
	r, uri := a.newReader(req, guard), req.Message.URI
	r.req.CallerCharged = true // the read counts once, however many upstreams are asked
	lists, err := r.loadResourceLists(guard.Context())
	if err != nil {
		return req, err
	}
	owner, err := r.findOwner(guard.Context(), lists, uri)
	if err != nil {
		return req, err
	}
	prefixed, err := req.WithURI(prefix.URI(owner.Name, uri))
	if err != nil {
		return req, err
	}
	return a.route(guard, prefixed)
}

// loadResourceLists returns the resources of the caller's upstreams at this endpoint. An upstream under an emergency stop is not asked.
// It counts as failing, so that the stop does not hand its addresses to another upstream.
func (r reader) loadResourceLists(ctx context.Context) ([]loaded, error) {
	var running []*raftfsm.Upstream
	var stopped []loaded
	selected := scopeOf(r.view, r.req)
	for u := range r.view.Upstreams() {
		if !selected.covers(u) || !r.filters.Policies.MayUseUnlessStopped(r.req, u) {
			continue
		}
		if _, isStopped := r.view.Stopped(u.Name); isStopped {
			stopped = append(stopped, loaded{target: r.target(u), err: errStopped})
		} else {
			running = append(running, u)
		}
	}
	lists, err := r.fanOut(ctx, running, r.recentList(listResources))
	return append(lists, stopped...), err
}

// findOwner returns the only upstream that lists an address. It ignores the policies, because a rule that hides one upstream's resource
// must not hand the address to another upstream. If an upstream's present list is unknown, its last known list counts.
//
// The address is ambiguous if two upstreams list it, or if another upstream might serve it without listing it. That is assumed if one of
// the other upstream's tools mentions the address, and it either may have a matching template or its present list is unknown. An unknown
// list alone is not enough, or one dead server would fail the reads at all the others.
func (r reader) findOwner(ctx context.Context, lists []loaded, uri string) (*raftfsm.Upstream, error) {
	var owners, contenders []*raftfsm.Upstream
	for _, got := range lists {
		switch {
		case got.list != nil && got.list.Has(uri):
			owners = append(owners, got.Upstream)
		case got.err == nil && !mayOmitItems(got.list):
			if r.hasToolMentioning(got.Upstream, uri) && r.mayHaveTemplateFor(ctx, got.Upstream, uri) {
				contenders = append(contenders, got.Upstream)
			}
		case r.lastResources.has(r.req, got.target, uri):
			owners = append(owners, got.Upstream)
		case r.hasToolMentioning(got.Upstream, uri):
			contenders = append(contenders, got.Upstream)
		}
	}
	switch {
	case len(owners) == 0:
		return nil, unlistedAddress(lists, uri)
	case len(owners)+len(contenders) > 1:
		return nil, r.ambiguousAddress(append(owners, contenders...), uri)
	}
	return owners[0], nil
}

// hasToolMentioning reports whether the replicated state has a tool that the caller may see, and whose definition contains an address.
func (r reader) hasToolMentioning(u *raftfsm.Upstream, uri string) bool {
	for tool := range r.view.Tools(u.Name) {
		if !strings.Contains(tool.Description, uri) && !bytes.Contains(tool.InputSchema, []byte(uri)) {
			continue
		}
		hints := &content.Tool{ReadOnly: tool.ReadOnly, Destructive: tool.Destructive}
		if r.mayList(u, "tools/list", content.Item{Name: tool.Name, IsNamed: true, Tool: hints}) {
			return true
		}
	}
	return false
}

// mayHaveTemplateFor reports whether an address begins like one of an upstream's templates, or whether those are unknown.
func (r reader) mayHaveTemplateFor(ctx context.Context, u *raftfsm.Upstream, uri string) bool {
	lists, err := r.fanOut(ctx, []*raftfsm.Upstream{u}, r.recentList(listTemplates))
	if err != nil || lists[0].err != nil {
		return true
	}
	for template := range lists[0].list.Items() {
		if literal, _, _ := strings.Cut(template.Name, "{"); strings.HasPrefix(uri, literal) {
			return true
		}
	}
	return false
}

// ambiguousAddress returns the failure for an address of several upstreams. It names only the resources that the caller may see.
func (r reader) ambiguousAddress(upstreams []*raftfsm.Upstream, uri string) error {
	var choices []string
	for _, u := range upstreams {
		_, isIncluded := scopeOf(r.view, r.req).find(toolset.Resource, u, uri)
		if isIncluded && r.mayList(u, listResources, content.Item{Name: uri, IsNamed: true}) {
			choices = append(choices, prefix.URI(u.Name, pipeline.Truncate(uri, maxReasonBytes)))
		}
	}
	if len(choices) == 0 {
		return invalidParams(addressAdvice)
	}
	return invalidParams("several servers use this address, so it needs the prefix of the one that you mean. You may read " +
		strings.Join(choices, " or "))
}

// unlistedAddress returns the failure for an address that none of the lists has.
func unlistedAddress(lists []loaded, uri string) error {
	if name, _, isPrefixed := prefix.SplitURI(uri); isPrefixed && !strings.ContainsAny(name, ":/") {
		return pipeline.NoUpstream(name) // as for an upstream that is hidden from the caller
	}
	var failed []string
	for _, got := range lists {
		if errors.Is(got.err, cluster.ErrStale) {
			return cluster.ErrStale
		}
		if got.err != nil {
			failed = append(failed, got.Name)
		}
	}
	problem := "no server lists this address"
	if len(failed) > 0 {
		problem += ", but " + strings.Join(failed, ", ") + " could not be asked"
	}
	return invalidParams(problem + ". Put the name of its server and a plus sign before it: " + addressAdvice)
}
