package mcp

import "testing"

func TestExtensionIsKeptIfItIsSupportedOrOneOfItsMethodsIsForwarded(t *testing.T) {
	for _, test := range []struct {
		extension, method string
		want              bool
	}{
		{ExtensionApps, "other/list", true},
		{"io.modelcontextprotocol/events", "events/poll", true},
		{"io.modelcontextprotocol/events", "eventsource/poll", false},
		{"io.modelcontextprotocol/events", "acme/events", false},
		{"com.acme/search", "acme/search", true},
		{"com.acme/search", "acme/search/next", true},
		{"com.acme/search", "com.acme/search/next", true},
		{"com.acme/search", "acme/searches", false},
		{"com.acme/search", "acme/delete", false},
		{"com.other/search", "acme/search", false},
		{"events", "events/poll", false},
	} {
		declared := Object{{Name: test.extension, Value: []byte("{}")}}.JSON()
		if got := len(Extensions(declared, []string{test.method})) == 1; got != test.want {
			t.Errorf("with %s forwarded, %s is kept: %v, want %v", test.method, test.extension, got, test.want)
		}
	}
}
