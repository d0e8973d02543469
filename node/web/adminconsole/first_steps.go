package adminconsole

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// firstSteps is a cluster's progress towards its first call. Each field names one resource of its kind, or is empty if there is none.
type firstSteps struct{ Upstream, Provider, Agent, Policy string }

// readFirstSteps returns nil unless the cluster is known to have allowed no call for as long as it keeps totals. A cluster in trouble
// thus keeps its usual overview.
func (q *request) readFirstSteps(ctx context.Context) *firstSteps {
	month, err := q.api.Usage(ctx, wire.UsageQuery{Period: "30d", By: "upstream", Limit: 1})
	if err != nil || !isIdle(month) {
		return nil
	}
	var steps firstSteps
	for k, name := range map[manifest.Kind]*string{
		manifest.KindUpstream: &steps.Upstream, manifest.KindIdentityProvider: &steps.Provider,
		manifest.KindAgent: &steps.Agent, manifest.KindPolicy: &steps.Policy,
	} {
		names, err := q.ownResources(k, 1)
		if err != nil {
			return nil
		}
		if len(names) > 0 {
			*name = names[0]
		}
	}
	return &steps
}

func isIdle(u wire.Usage) bool { return u.Total.Allowed == 0 && len(u.Missing) == 0 }
