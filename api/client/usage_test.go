package client

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestEmptyUsageFromAnOlderReleaseIsBelievedOnlyForLiteralNames(t *testing.T) {
	for q, want := range map[wire.UsageQuery]bool{
		{Upstream: "crm", Tool: "get"}: false, {Tool: "crm/get"}: true, {Tool: "get*"}: true, {Upstream: "c*"}: true,
	} {
		byOld, byNew := wasMisunderstood(q, wire.Usage{}), wasMisunderstood(q, wire.Usage{Filter: &wire.UsageFilter{}})
		if byOld != want || byNew {
			t.Errorf("%+v: misunderstood by an older node: %t, by a new one: %t; want %t and false", q, byOld, byNew, want)
		}
	}
}
