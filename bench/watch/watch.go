// Package watch observes a cluster while it is under load. It runs in a process of its own, because in the load generator its requests
// would wait behind the load.
package watch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// Plan says what to observe.
type Plan struct {
	// Nodes has each node's data directory. Its staleness is read from the socket there at every Interval.
	Nodes    []string
	Interval time.Duration

	// For each of Tokens, the node at Origin is asked whether it is ready, and to revoke that token. Each request has a new connection.
	Tokens             []string
	Origin, AdminToken string
}

// Result is what was observed.
type Result struct {
	// Staleness is the highest that any node has reported.
	Staleness time.Duration
	// Ready and Revoke hold the duration of each request, including those that failed.
	Ready, Revoke []time.Duration
	Failures      []string
}

// During observes the cluster while load runs. It starts this program with the argument "watch", which must lead to Serve.
func During(ctx context.Context, plan Plan, load func() error) (result Result, err error) {
	program, err := os.Executable()
	if err != nil {
		return result, err
	}
	cmd := exec.CommandContext(ctx, program, "watch")
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING=true")
	in, err := cmd.StdinPipe()
	if err != nil {
		return result, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return result, err
	}
	if err := cmd.Start(); err != nil {
		return result, fmt.Errorf("start the observer: %w", err)
	}
	answers := json.NewDecoder(out)
	if err := errors.Join(json.NewEncoder(in).Encode(plan), answers.Decode(new(struct{}))); err != nil {
		return result, fmt.Errorf("start the observer: %w", errors.Join(err, in.Close(), cmd.Wait()))
	}
	err = errors.Join(load(), in.Close(), answers.Decode(&result), cmd.Wait())
	return result, err
}

// Serve is the main function of the observing process. It reads a Plan, confirms it, and writes the Result once in is closed.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var o observer
	if err := json.NewDecoder(in).Decode(&o.plan); err != nil {
		return err
	}
	answers := json.NewEncoder(out)
	if err := answers.Encode(struct{}{}); err != nil {
		return err
	}
	stop := o.start(ctx)
	_, err := io.Copy(io.Discard, in)
	stop()
	return errors.Join(err, answers.Encode(o.result))
}
