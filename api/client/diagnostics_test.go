package client

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestDiscoveryDropsRegionsOnlyForANodeThatDoesNotKnowThem(t *testing.T) {
	for message, wantRegions := range map[string]bool{"unexpected property": false, "expected array length <= 256": true} {
		refusal := fmt.Sprintf(`{"errors":[{"message":%q,"location":"body.regions"}]}`, message)
		c, _, sent := serve(t, http.StatusUnprocessableEntity, "application/problem+json", refusal)
		_, err := c.Discover(t.Context(), wire.DiscoveryRequest{URL: "https://stock.example/mcp", Regions: []string{"plant"}})
		if err == nil || strings.Contains(*sent, "regions") != wantRegions {
			t.Errorf("after %q, the last request was %s (err %v), want a refusal, and regions: %t", message, *sent, err, wantRegions)
		}
	}
}
