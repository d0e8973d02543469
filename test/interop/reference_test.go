//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// The official SDK gets the same responses from the reference server through /mcp as directly, apart from the prefixes of names.
func TestReferenceServerLooksTheSameThroughTheAggregateEndpoint(t *testing.T) {
	t.Parallel()
	addr := testnode.FreeAddr()
	_, port, _ := net.SplitHostPort(addr)
	server := background(t, []string{"PORT=" + port}, "node", "reference_server.mjs")
	awaitPrinted := func(text string, count int) {
		server.await(t, text, func() error {
			if got := strings.Count(server.printed.String(), text); got < count {
				return fmt.Errorf("the server has printed it %d times, want %d", got, count)
			}
			return nil
		})
	}
	awaitPrinted("listening on port", 1)
	url := "http://" + addr + "/mcp"
	n := launchNode(t, "start", "--bootstrap")
	n.readAdmin(t)
	n.apply(t, fmt.Sprintf(another, "ref", url)+"---"+anything+"---\n"+
		"{apiVersion: sallyport/v1, kind: Agent, metadata: {name: Reader}, spec: {roles: [conformance]}}")
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Reader"))

	direct, through := useReferenceServer(t, url), useReferenceServer(t, shim(t, n.url+"/mcp", token, n.roots))
	if !strings.Contains(string(direct["taskResult"]), "programming") {
		t.Errorf("the task's result is %s, want the client's answer in it", direct["taskResult"])
	}
	for what, want := range direct {
		if got := strings.NewReplacer("ref__", "", "ref+", "").Replace(string(through[what])); got != string(want) {
			t.Errorf("%s through /mcp is\n%s\nwant\n%s", what, got, want)
		}
	}
	awaitPrinted("Received session termination request", 2)
}

func useReferenceServer(t *testing.T, url string) (seen map[string]json.RawMessage) {
	t.Helper()
	printed, err := run(t, nil, "node", "reference_client.mjs", url)
	if err != nil || json.Unmarshal([]byte(printed), &seen) != nil {
		t.Fatalf("the client at %s ended with the error %v, want a JSON object; it printed:\n%s", url, err, tail(printed, 30))
	}
	return seen
}
