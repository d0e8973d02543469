package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestTableOfServersNamesTheRegionsOfAFailure(t *testing.T) {
	for regions, want := range map[string]string{"": "for 7m", "lima oslo": "for 7m in lima, oslo", "a b c d": "for 7m in 4 regions"} {
		state := wire.UpstreamState{State: "failing", Since: time.Now().Add(-7 * time.Minute), Regions: strings.Fields(regions)}
		if got := summarizeEvidence(state); got != want {
			t.Errorf("with the regions %q, the evidence is %q, want %q", regions, got, want)
		}
	}
}
