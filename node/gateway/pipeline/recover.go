package pipeline

import (
	"errors"
	"runtime/debug"
)

var errPanic = errors.New("the gateway has failed to process the upstream's response: an operator can find the reason in the node's log")

// Recover turns a panic into an error, so that one upstream's data cannot end the node. It must be deferred directly.
func (n *Node) Recover(upstream string, err *error) {
	if reason := recover(); reason != nil {
		n.Logger.Error("recovered from a panic", "upstream", upstream, "reason", reason, "stack", string(debug.Stack()))
		*err = errPanic
	}
}
