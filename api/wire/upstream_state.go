package wire

import (
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// The values of UpstreamState.State, besides those of health.State.
const (
	UpstreamReachable = "reachable"
	UpstreamStopped   = "stopped"
)

// UpstreamState is what the nodes together know about whether an upstream works.
type UpstreamState struct {
	State    string    `json:"state" enum:"ok,reachable,unknown,warning,failing,stopped" doc:"reachable: only a probe has shown it."`
	Reason   string    `json:"reason,omitempty" doc:"Why the state is not ok."`
	Since    time.Time `json:"since,omitzero" doc:"When a warning or a failure began."`
	Regions  []string  `json:"regions,omitempty" doc:"The regions that report a warning or a failure, unless all do."`
	Observed time.Time `json:"observed,omitzero" doc:"The time of the call or probe from which any other state follows."`
}

// StateOf returns the state of an upstream. It is unknown if the overview has none, as one from a node of version 0.6.0.
func (o Overview) StateOf(upstream string) UpstreamState {
	if s, ok := o.States[upstream]; ok {
		return s
	}
	return UpstreamState{State: string(health.Unknown), Reason: "the node has not reported a state"}
}

// Upstream returns the name of the upstream to whose state the condition contributes, or "".
func (c ClusterCondition) Upstream() string {
	switch c.Kind {
	case health.Upstream, health.Credential, health.TokenEndpoint, health.UserCredentials:
		if end := strings.IndexAny(c.Subject, "/:"); end >= 0 {
			return c.Subject[:end]
		}
		return c.Subject
	}
	return ""
}
