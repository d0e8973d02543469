//go:build faults

package server

import (
	"encoding/json"
	"io"
	"net"
	"os"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// stepsVariable is the environment variable with the Unix socket on which a fault test follows token refreshes.
const stepsVariable = "SALLYPORT_FAULT_STEPS"

// refreshHook reports each step of a refresh on a new connection, and blocks until the test closes it. The test can thus stop the process
// or its network at exactly that step. Without a listener, the refresh continues.
func refreshHook(node string, c *cluster.Node) func(refresh.Step, string) {
	return func(step refresh.Step, attempt string) {
		path := os.Getenv(stepsVariable)
		if path == "" {
			return
		}
		conn, err := net.Dial("unix", path)
		if err != nil {
			return
		}
		defer conn.Close()
		report := struct {
			Node, Attempt, Credential string
			Step                      refresh.Step
		}{Node: node, Attempt: attempt, Step: step}
		if step == refresh.StepBegun {
			report.Credential = credentialOfAttempt(c.Read(), attempt)
		}
		if json.NewEncoder(conn).Encode(report) == nil {
			_, _ = io.Copy(io.Discard, conn)
		}
	}
}

func credentialOfAttempt(view raftfsm.View, attempt string) string {
	for c := range view.Credentials() {
		if c.Attempt != nil && c.Attempt.ID == attempt {
			return c.ID
		}
	}
	return ""
}
