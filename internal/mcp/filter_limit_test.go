package mcp

import (
	"fmt"
	"strings"
	"testing"
)

func TestOversizedSubscriptionFilterIsRefusedBeforeItIsFullyParsed(t *testing.T) {
	var members strings.Builder
	for i := range maxFilterMembers + 1 {
		fmt.Fprintf(&members, `"m%d":true,`, i)
	}
	for name, start := range map[string]string{
		"resources": `"resourceSubscriptions":[` + strings.Repeat(`"a",`, maxFilter+1),
		"tasks":     `"taskIds":[` + strings.Repeat(`"a",`, maxFilter+1),
		"members":   members.String(),
	} {
		// The oversized filter is followed by invalid JSON. A parser that did not stop at the size limit would report a syntax error instead.
		_, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"subscriptions/listen","params":{"notifications":{` + start + `not JSON`))
		if err == nil || !strings.Contains(err.Error(), "has more than") {
			t.Errorf("%s: got %v, want an error that names the limit", name, err)
		}
	}
}
