package copier

import (
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// lagGrace is how long a copy may lack records before that needs attention.
const lagGrace = 30 * time.Second

// Conditions reports each copy that lags. A node that keeps no copies has no conditions.
func (c *Copier) Conditions() []health.Condition {
	if !c.keepsCopies(c.Cluster.Read(), c.Node) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var conditions []health.Condition
	for node, p := range c.pulls {
		if !p.lagsSince.IsZero() && (time.Since(p.lagsSince) >= lagGrace || errors.Is(p.problem, audit.ErrNoRoom)) {
			conditions = append(conditions, describeLag(node, p))
		}
	}
	if len(conditions) == 0 && len(c.pulls) > 0 {
		return []health.Condition{{Kind: health.AuditCopies, State: health.OK}}
	}
	return conditions
}

func describeLag(node string, p *pull) health.Condition {
	c := health.Condition{Kind: health.AuditCopies, Subject: node, State: health.Warning, Since: p.lagsSince}
	c.Message = fmt.Sprintf("the copy of node %s's audit log has been incomplete since %s", node, p.lagsSince.UTC().Format(time.RFC3339))
	switch {
	case errors.Is(p.problem, audit.ErrNoRoom):
		c.State = health.Failing
		c.Message += ": " + p.problem.Error()
		c.Remedy = "Enlarge the voter's disk, or shorten its --audit-retention. If you export the audit log, you can also run " +
			"`sallyport set cluster auditCopies=false`. Calls are still served and audited."
	case p.problem != nil:
		c.Message = health.Printable(c.Message + ": " + p.problem.Error())
		c.Remedy = "Check that the node is running, and that the voters can reach it. Keep its disk until then."
	default:
		c.Message += ": older records are still being copied"
		c.Remedy = "Keep the node's disk until this warning ends."
	}
	return c
}
