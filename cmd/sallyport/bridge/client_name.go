package bridge

import (
	"cmp"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// clientName is what the MCP client calls itself. The clients on a computer share the profile's sign-in, so only this name tells their
// calls apart. A legacy client gives it once, in initialize, and the node that serves a later call may not have seen that.
type clientName struct{ header atomic.Pointer[string] }

// record remembers the name in a request, if it has one.
func (n *clientName) record(m message) {
	info := member(m.Meta.Raw, mcp.MetaClientInfo)
	if m.Method == "initialize" {
		info = member(member(m.raw, "params"), "clientInfo")
	}
	if info == nil {
		return
	}
	name := cmp.Or(stringValue(member(info, "title")), stringValue(member(info, "name")))
	n.header.Store(new(mcp.EncodeHeaderValue(fmt.Sprintf("%.64s", name)))) // a proxy would refuse the call for a huge header
}

func (n *clientName) addTo(header http.Header) {
	if value := n.header.Load(); value != nil && *value != "" {
		header.Set(mcp.HeaderClientName, *value)
	}
}
