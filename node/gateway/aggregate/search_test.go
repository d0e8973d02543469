package aggregate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestSearchToolDefinitionsAreValidForOpenAIsAPI(t *testing.T) {
	var upstreams []string
	for i := range 100 {
		upstreams = append(upstreams, fmt.Sprintf("a-server-with-a-long-name-%03d", i))
	}
	for _, test := range []struct{ definition, wantEnd string }{
		{string(findDefinition(nil)), "Systems: none."},
		{string(findDefinition(upstreams[:2])), "-000, a-server-with-a-long-name-001."},
		{string(findDefinition(upstreams)), ", and more."},
		{callDefinition, "has returned."},
	} {
		tool := mcp.ObjectOrEmpty([]byte(test.definition))
		if description, _ := tool.Text("description"); len(description) > 1024 || !strings.HasSuffix(description, test.wantEnd) {
			t.Errorf("the description %q has %d bytes, want at most 1024 that end in %q", description, len(description), test.wantEnd)
		}
		if schema := tool.Get("inputSchema"); mcp.ObjectOrEmpty(schema).Get("properties") == nil {
			t.Errorf("the schema %s has no properties", schema)
		}
	}
}
