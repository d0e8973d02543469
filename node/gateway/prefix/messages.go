package prefix

import (
	"bytes"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxDepth limits how deep into a message the search for resource URIs goes. MCP nests them at most four levels deep: result, messages,
// content, resource. Each level parses its children again, so an unlimited depth would take quadratic time.
const maxDepth = 4

// Message prefixes the resource URIs in a result or a notification. A message that cannot be parsed is returned unchanged.
func Message(body []byte, upstream string) []byte {
	if !mayNameResource(body) {
		return body
	}
	message, err := mcp.ParseObject(body)
	if err != nil {
		return body
	}
	member := "result"
	if method, _ := message.Text("method"); method == "notifications/resources/updated" {
		member = "params"
	}
	prefixed, changed := prefixObject(message.Get(member), upstream, maxDepth)
	if !changed {
		return body
	}
	return message.Set(member, prefixed).JSON()
}

// mayNameResource is a quick test that lets most messages skip parsing. It also accepts any \u00XX escape, which could hide a letter of the
// key "uri".
func mayNameResource(body []byte) bool {
	return bytes.Contains(body, []byte(`uri"`)) || bytes.Contains(body, []byte(`Uri"`)) || bytes.Contains(body, []byte(`\u00`)) ||
		bytes.Contains(body, []byte(`outputTemplate"`))
}

// prefixObject adds the upstream's prefix to the resource URIs in a JSON object and its children, down to depth levels.
func prefixObject(v jsontext.Value, upstream string, depth int) (_ jsontext.Value, changed bool) {
	o, err := mcp.ParseObject(v)
	if err != nil {
		return v, false
	}
	if uri, ok := o.Text("uri"); ok {
		o, changed = o.Set("uri", mcp.Quote(URI(upstream, uri))), true
	}
	for i, m := range o {
		if depth == 1 || !slices.Contains([]string{"content", "contents", "messages", "resource", "skill", "resources"}, m.Name) {
			continue
		}
		descend := prefixObject
		if m.Value.Kind() == '[' {
			descend = prefixArray
		}
		if prefixed, ok := descend(m.Value, upstream, depth-1); ok {
			o[i].Value, changed = prefixed, true
		}
	}
	o, hasView := prefixView(o, upstream)
	if !changed && !hasView {
		return v, false
	}
	return o.JSON(), true
}

func prefixArray(v jsontext.Value, upstream string, depth int) (_ jsontext.Value, changed bool) {
	items, err := mcp.ParseArray(v)
	if err != nil {
		return v, false
	}
	for i := range items {
		if prefixed, ok := prefixObject(items[i], upstream, depth); ok {
			items[i], changed = prefixed, true
		}
	}
	if !changed {
		return v, false
	}
	return mcp.Array(items), true
}

// prefixView adds the upstream's prefix to the URI of the web page (view) that MCP Apps attaches to a tool or result. The URI is in
// _meta.ui.resourceUri, in the older _meta["ui/resourceUri"], or in ChatGPT's _meta["openai/outputTemplate"].
func prefixView(o mcp.Object, upstream string) (_ mcp.Object, changed bool) {
	meta := mcp.ObjectOrEmpty(o.Get("_meta"))
	if len(meta) == 0 {
		return o, false
	}
	for _, key := range []string{"ui/resourceUri", "openai/outputTemplate"} {
		if uri, ok := meta.Text(key); ok {
			meta, changed = meta.Set(key, mcp.Quote(URI(upstream, uri))), true
		}
	}
	if view, err := mcp.ParseObject(meta.Get("ui")); err == nil {
		if uri, ok := view.Text("resourceUri"); ok {
			meta, changed = meta.Set("ui", view.Set("resourceUri", mcp.Quote(URI(upstream, uri))).JSON()), true
		}
	}
	if !changed {
		return o, false
	}
	return o.Set("_meta", meta.JSON()), true
}

// HasView reports whether a tool's definition refers to an embedded web page (a view, in MCP Apps).
func HasView(tool mcp.Object) bool {
	_, hasView := prefixView(slices.Clone(tool), "")
	return hasView
}

// KeyOf returns the member that identifies the items of a list. list is the member of the result that holds them, such as "tools".
func KeyOf(list string) string {
	switch list {
	case "resources", "skills":
		return "uri"
	case "resourceTemplates":
		return "uriTemplate"
	}
	return "name"
}

// Key returns the name or URI that identifies an item of a list at /mcp.
func Key(upstream, list, name string) string {
	if KeyOf(list) == "name" {
		return Name(upstream, name)
	}
	return URI(upstream, name)
}

// Item returns an item of an upstream's list with the prefixed name or URI that it has at /mcp.
func Item(upstream, list string, item mcp.Object) mcp.Object {
	key := KeyOf(list)
	if name, ok := item.Text(key); ok {
		item = item.Set(key, mcp.Quote(Key(upstream, list, name)))
	}
	if list == "skills" {
		if files, changed := prefixArray(item.Get("resources"), upstream, 1); changed {
			item = item.Set("resources", files)
		}
	}
	item, _ = prefixView(item, upstream)
	return item
}
