//go:build interop

package interop

import (
	"context"
	"testing"
)

// brief starts a short-lived program in the background, so that the test can interact with it.
func brief(t *testing.T, env []string, program string, args ...string) *process {
	t.Helper()
	p := background(t, env, program, args...)
	p.wanted = true
	return p
}

// outcome waits for a short-lived program to exit, and returns its error.
func (p *process) outcome(ctx context.Context, t *testing.T) error {
	t.Helper()
	select {
	case <-p.Ended():
		return p.Wait()
	case <-ctx.Done():
		t.Fatalf("%s did not exit in time: %v", p.Name(), ctx.Err())
		return nil
	}
}
