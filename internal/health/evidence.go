package health

import "time"

// Evidence is what a node has last seen of an upstream. Nodes exchange it, because their conditions do not say whose news is the latest.
type Evidence struct {
	// Answered is when the upstream last answered a call. Listed is the last success that may have come from the gateway's cache.
	Answered time.Time `json:"answered,omitzero"`
	Listed   time.Time `json:"listed,omitzero"`
	// Failed and Failure describe the last failed call, unless the node has seen the upstream work since.
	Failed  time.Time `json:"failed,omitzero"`
	Failure string    `json:"failure,omitempty"`
	// Faulted and Fault do the same for the last failure that was the upstream's own, and not due to a caller, an account or a tool.
	Faulted time.Time `json:"faulted,omitzero"`
	Fault   string    `json:"fault,omitempty"`
	// WorkedBeforeEdit is the last answer or recovery under an earlier configuration. Its only use is to refute a fault of that time.
	WorkedBeforeEdit time.Time `json:"workedBeforeEdit,omitzero"`
	// Probed is when a probe last had a result. ProbeProblem is empty if that probe passed.
	Probed       time.Time `json:"probed,omitzero"`
	ProbeProblem string    `json:"probeProblem,omitempty"`
	// Recovered is when probes last saw the end of an outage that they could also see while it lasted.
	Recovered time.Time `json:"recovered,omitzero"`
}
