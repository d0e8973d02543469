package catalog

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const plainTool, readOnlyTool = `{"name":"t"}`, `{"name":"t","annotations":{"readOnlyHint":true}}`

// The catalog skips tools with very long names, so that an upstream cannot use them to fill the node's memory.
func TestToolsWithLongNamesAreNotStored(t *testing.T) {
	c, req, long := New(), listRequest("corp#1"), strings.Repeat("x", 4<<10)
	for name, argument := range map[string]string{"short": "id", "a" + long: "id", "long-argument": long} {
		text := `{"name":"` + name + `","inputSchema":{"properties":{"` + argument + `":{"type":"string","x-mcp-header":"Id"}}}}`
		c.Tools.Learn(req, parse(t, c, text), 1)
		if _, stored := c.Tools.Latest(req.Upstream, name); stored != (name == "short") {
			t.Errorf("%.20s is stored: %v, want only the tool with short names", name, stored)
		}
	}
}

func TestCachedToolListDoesNotOverwriteANewerToolDefinition(t *testing.T) {
	c, req := New(), listRequest("corp#1")
	c.Tools.Learn(req, parse(t, c, readOnlyTool), 7)
	c.Tools.Learn(req, parse(t, c, plainTool), 0)
	own, _ := c.Tools.Get(req, req.Upstream, "t")
	if latest, _ := c.Tools.Latest(req.Upstream, "t"); !own.ReadOnly || !latest.ReadOnly || latest.ListedAt != 7 {
		t.Errorf("the catalog has %+v and %+v, want the definition that was listed at 7", own, latest)
	}
}

func TestAccountsWithEqualToolPagesShareOneCopy(t *testing.T) {
	c := New()
	for i := range 100 {
		req := listRequest(fmt.Sprint("corp#", i))
		if _, ok := c.Tools.Get(req, req.Upstream, "t"); ok {
			t.Errorf("account %d has the tool before it has listed", i)
		}
		c.Tools.Learn(req, parse(t, c, []string{plainTool, readOnlyTool}[i%2], `{"name":"second"}`), 1)
		c.Tools.Learn(req, parse(t, c, `{"name":"third"}`), 1)
	}
	for i := range 100 {
		req := listRequest(fmt.Sprint("corp#", i))
		if tool, ok := c.Tools.Get(req, req.Upstream, "t"); !ok || tool.ReadOnly != (i%2 == 1) {
			t.Errorf("account %d has %+v, want the definition of its own list", i, tool)
		}
	}
	if sources, pages := c.Tools.sources.Len(), c.Tools.pages.Len(); sources != 100 || pages != 3 {
		t.Errorf("100 accounts have %d entries and %d pages, want 100 and 3", sources, pages)
	}
}

func TestEvictingAPageDoesNotRestoreAnOlderToolDefinition(t *testing.T) {
	c, req := New(), listRequest("corp#1")
	newer := parse(t, c, plainTool)
	c.Tools.Learn(req, parse(t, c, readOnlyTool, `{"name":"removed"}`), 1)
	c.Tools.Learn(req, newer, 2)
	c.Tools.pages.Delete(newer.Digest)
	for range 2 {
		if tool, _ := c.Tools.Get(req, req.Upstream, "t"); tool.ReadOnly {
			t.Error("the tool is read-only again, want it to be unknown")
		}
		c.Tools.Learn(req, parse(t, c, `{"name":"other"}`), 3)
	}
}

func TestEveryToolOfTheLongestListIsKnown(t *testing.T) {
	c, req := New(), listRequest("corp#1")
	for i := range mcp.MaxListPages {
		c.Tools.Learn(req, parse(t, c, fmt.Sprintf(`{"name":"t%d"}`, i)), 1)
	}
	if known := maps.Collect(c.Tools.Listed(req, req.Upstream)); len(known) != mcp.MaxListPages {
		t.Errorf("the catalog has %d tools, want %d", len(known), mcp.MaxListPages)
	}
}
