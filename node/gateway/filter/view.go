package filter

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
)

// A view of MCP Apps can ask for a lasting origin in _meta.ui.domain. Claude shows such a view only if the domain is derived from the URL
// that Claude calls, which is the gateway's and not the upstream's (https://github.com/modelcontextprotocol/ext-apps/issues/671). Without
// a domain, Claude shows the view at an origin of its own choice.
const (
	claudeDomain    = ".claudemcpcontent.com"
	claudeUserAgent = "Claude-User"
)

// readsView reports whether the request reads a view.
func (f *Filter) readsView() bool {
	return f.req.Is("resources/read") && strings.HasPrefix(f.req.Message.URI, prefix.ViewScheme)
}

// withViewDomains applies withViewDomain to the contents in a response to resources/read.
func (f *Filter) withViewDomains(m Message) (_ Message, err error) {
	result, _ := mcp.ParseObject(m.Parsed.Result)
	contents, _ := mcp.ParseArray(result.Get("contents"))
	hasChanged := false
	for i, content := range contents {
		contents[i] = f.withViewDomain(content)
		hasChanged = hasChanged || !bytes.Equal(contents[i], content)
	}
	if !hasChanged {
		return m, nil
	}
	m.Text = mcp.ResultBody(m.Parsed.ID, result.Set("contents", mcp.Array(contents)).JSON())
	m.Parsed, err = mcp.ParseLenient(m.Text)
	return m, err
}

// withViewDomain returns a resource, its content or a tool with a domain that Claude accepts. It leaves other hosts' domains alone.
func (f *Filter) withViewDomain(text jsontext.Value) jsontext.Value {
	if !bytes.Contains(text, []byte(`"domain"`)) {
		return text
	}
	item, _ := mcp.ParseObject(text)
	meta, _ := mcp.ParseObject(item.Get("_meta"))
	view, _ := mcp.ParseObject(meta.Get("ui"))
	domain, hasDomain := view.Text("domain")
	// Some servers choose the domain by the User-Agent, and so give the gateway the one for another host. Merged lists are shared by
	// clients, so they cannot depend on that header.
	isForClaude := !f.req.Subrequest && strings.HasPrefix(f.req.Client.Header.Get("User-Agent"), claudeUserAgent)
	if !hasDomain || (!isForClaude && !strings.HasSuffix(domain, claudeDomain)) {
		return text
	}
	return item.Set("_meta", meta.Set("ui", view.Set("domain", f.claudeViewDomain()).JSON()).JSON()).JSON()
}

// claudeViewDomain returns the domain that Claude expects for the client's URL, or nil if the view is to have none. At /mcp, one domain
// would let the views of all upstreams read each other's storage. Under another name than a public one, a proxy may have changed the URL.
func (f *Filter) claudeViewDomain() jsontext.Value {
	settings, ok := f.State.Read().Settings()
	isMerged := f.req.Prefixed || f.req.Subrequest || f.req.Header.Get(pipeline.HeaderEra) != ""
	if !ok || isMerged {
		return nil
	}
	origin := "https://" + f.req.Client.Host
	if origin != settings.PublicURL && origin != settings.MCPURL {
		return nil
	}
	sum := sha256.Sum256([]byte(origin + f.req.Client.URL.RequestURI()))
	return mcp.Quote(hex.EncodeToString(sum[:16]) + claudeDomain)
}
