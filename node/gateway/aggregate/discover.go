package aggregate

import (
	"context"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const maxInstructions = 4 << 10

// anyCapabilities are announced for an upstream that has not answered, because a session never learns of capabilities later.
const anyCapabilities = `{"prompts":{},"resources":{"subscribe":true},"logging":{},"completions":{}}`

// discover answers server/discover by merging the capabilities and instructions of all usable upstreams.
func (a *Aggregate) discover(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	before := a.newReader(req, out.Guard)
	lists, err := before.loadForClient(ctx, req, a.Usable(before.req))
	if err != nil {
		return err
	}
	// Always announce tools, because an upstream with tools may be added at any time.
	capabilities := mergeCapabilities(nil, jsontext.Value(`{"tools":{}}`))
	var instructions []string
	var missing mcp.Object
	for _, got := range lists {
		if got.err != nil {
			capabilities = mergeCapabilities(capabilities, jsontext.Value(anyCapabilities))
		}
		if got.list == nil {
			missing = append(missing, unavailable(got.Name, got.err))
			continue
		}
		item, _ := got.list.OnlyItem()
		discovery := mcp.ObjectOrEmpty(item.Text)
		capabilities = mergeCapabilities(capabilities, discovery.Get("capabilities"))
		// In search mode, omit instructions: they would fill the model's context, which search is meant to save.
		if text, _ := discovery.Text("instructions"); text != "" && !usesSearch(req) {
			instructions = append(instructions, got.Name+": "+pipeline.Truncate(text, maxInstructions))
		}
	}
	if reason := a.filters.Policies.UnknownFacts(req, req.Upstream); reason != "" {
		// Put the warning in the instructions too, because most clients show those to the model but ignore _meta.
		instructions = append(instructions, "Some tools may be missing, because "+reason)
	}
	missing = a.filters.Policies.WithUnknownFacts(req, missing)
	result := mcp.Object{
		{Name: "supportedVersions", Value: mcp.Texts(mcp.Versions())},
		{Name: "capabilities", Value: capabilities.JSON()},
		{Name: "ttlMs", Value: jsontext.Value("0")},
		{Name: "cacheScope", Value: mcp.Quote("private")},
		{Name: "_meta", Value: mcp.Object{{Name: mcp.MetaServerInfo, Value: req.Node.Info()}}.SetObject(metaUnavailable, missing).JSON()},
	}
	if len(instructions) > 0 {
		result = result.Set("instructions", mcp.Quote(strings.Join(instructions, "\n\n")))
	}
	return out.Result(req, result)
}

// mergeCapabilities adds one upstream's capabilities. It copies only the features that /mcp serves, so the result has a bounded size.
func mergeCapabilities(merged mcp.Object, raw jsontext.Value) mcp.Object {
	announced := mcp.ObjectOrEmpty(raw)
	for _, list := range mcp.ChangingLists() {
		if announced.Get(list) == nil {
			continue
		}
		features := mcp.ObjectOrEmpty(merged.Get(list))
		// Always true, because adding or removing an upstream changes the merged lists.
		features = features.Set("listChanged", jsontext.Value("true"))
		if theirs := mcp.ObjectOrEmpty(announced.Get(list)); list == "resources" && string(theirs.Get("subscribe")) == "true" {
			features = features.Set("subscribe", jsontext.Value("true"))
		}
		merged = merged.SetObject(list, features)
	}
	for _, name := range []string{"completions", "logging"} {
		if announced.Get(name) != nil {
			merged = merged.Set(name, jsontext.Value("{}"))
		}
	}
	extensions := mcp.ObjectOrEmpty(merged.Get("extensions"))
	for _, extension := range mcp.Extensions(announced.Get("extensions"), nil) { // /mcp forwards no methods of other extensions
		extensions = extensions.Set(extension.Name, jsontext.Value("{}"))
	}
	return merged.SetObject("extensions", extensions)
}
