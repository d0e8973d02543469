package adminconsole

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestLastUseIsTheShortestPeriodWithAnAllowedCall(t *testing.T) {
	added := time.Now()
	view := func(f wire.UsageFigures) usageView {
		return usageView{Usage: wire.Usage{Since: added.Add(time.Hour), Groups: []wire.UsageGroup{{Upstream: "crm", UsageFigures: f}}}}
	}
	used, denied := view(wire.UsageFigures{Calls: 1, Allowed: 1}), view(wire.UsageFigures{Calls: 1, Denied: 1})
	for want, use := range map[string]recentUse{
		"in the last hour":    {used, used, used, used},
		"in the last day":     {denied, used, used, used},
		"in the last 7 days":  {Week: used, Month: used},
		"in the last 30 days": {Month: used},
		"not in 30 days":      {Month: denied},
		"not yet":             {},
		"unknown":             {Month: usageView{Usage: wire.Usage{Missing: map[string]string{"n2": "the node is down"}}}},
	} {
		if got := use.LastUse("crm", added); got != want {
			t.Errorf("LastUse = %q, want %q", got, want)
		}
	}
}
