package manifest

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxSelfService = 365 * 24 * time.Hour

func (a *Agent) validateSelfService(p *Problems) {
	const at = "/spec/selfService"
	switch longest := time.Duration(a.Spec.SelfService); {
	case longest == 0:
	case a.Metadata.Name == raftfsm.AgentInteractive:
		p.add(at, "cannot be set on the agent interactive, which needs no permit: create another agent for people's tokens")
	case longest < time.Minute || longest > maxSelfService:
		p.add(at, "must be between 1m and 365d")
	}
}

// Short formats whole days as administrators write them, such as 30d, and other durations as MarshalText does.
func (d Duration) Short() string {
	const day = Duration(24 * time.Hour)
	if d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return time.Duration(d).String()
}
