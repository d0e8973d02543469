package resources

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reduceDescription replaces the description of a REST API with the extract that is stored, and returns the warnings about it.
func reduceDescription(v raftfsm.View, d *manifest.Upstream) (warnings []string, err error) {
	if d.Spec.OpenAPI == nil {
		return nil, nil
	}
	if !v.Has(raftfsm.FeatureRESTAPIs) {
		return nil, needsUpgrade(raftfsm.FeatureRESTAPIs, "openapi")
	}
	if stored, exists := v.Upstream(d.Metadata.Name); exists && d.Spec.HasDescription(stored.OpenAPI) {
		return nil, nil
	}
	leftOut, err := manifest.ReduceDescription(d)
	return leftOut.Texts(), err
}

// checkDescriptionKept refuses a document that would turn a REST API into an MCP server at the same URL. That is what get and apply do in a
// client that does not know spec.openapi. An edit by hand and a rollback omit the field on purpose.
func (e *edit) checkDescriptionKept(who route.Principal, v raftfsm.View, document manifest.Resource) error {
	u, isUpstream := document.(*manifest.Upstream)
	if !isUpstream || u.Spec.OpenAPI != nil || who.ByHand || e.undoes != nil {
		return nil
	}
	if stored, exists := v.Upstream(e.Name); !exists || !stored.IsREST() || stored.Address() != new(u.Record()).Address() {
		return nil
	}
	return manifest.Problems{{
		Pointer: "/spec/openapi",
		Message: "is missing, but the server is a REST API: add the field, which sallyport 0.8.0 drops from the output of get. " +
			"If an MCP server is at this URL now, run `sallyport set server " + e.Name + " --unset openapi`",
	}}
}

// noteToolChanges names the tools that an edit of a REST API adds, changes and removes. A new API may have hundreds, which only its preview
// lists.
func (e *edit) noteToolChanges(before raftfsm.View, isDryRun bool) error {
	next, ok := e.result.(*manifest.Upstream)
	if !ok || next.Spec.OpenAPI == nil {
		return nil
	}
	tools, err := next.RESTTools()
	if err != nil {
		return err
	}
	if e.Outcome == wire.Created && len(tools) > 0 {
		e.addNotes(describeAddress(next, tools[0]))
	}
	if e.Outcome == wire.Created && !isDryRun {
		return nil
	}
	var former []openapi.Tool
	if stored, exists := before.Upstream(e.Name); exists {
		former, _ = UpstreamDocument(before, stored).RESTTools() // a description that cannot be used must not block its replacement
	}
	e.addNotes(manifest.CompareTools(former, tools).Texts()...)
	return nil
}

// describeAddress shows where one tool's calls go. The description's own base path is ignored, so a url that lacks it is a common mistake.
func describeAddress(u *manifest.Upstream, tool openapi.Tool) string {
	base, _, _ := strings.Cut(u.Spec.URL, "?")
	address := strings.TrimRight(base, "/") + tool.Path
	return fmt.Sprintf("the tool %s stands for %s %s: if that is not its address, correct url", tool.Name, tool.Method, address)
}
