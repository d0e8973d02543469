package peer

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// CommandCost is what the process of one command has used.
type CommandCost struct {
	Took, CPU time.Duration
	// PeakMemory is in bytes, and zero on systems other than Linux.
	PeakMemory int64
	// Output is what the command has printed.
	Output string
}

// Command runs the node's program as a command line, with the owner's token.
func (g *Gateway) Command(ctx context.Context, args ...string) (CommandCost, error) {
	var output testnode.Output
	cmd := exec.CommandContext(ctx, g.program, args...)
	cmd.Env = append(os.Environ(), "SALLYPORT_ADDR="+g.Origin, "SALLYPORT_TOKEN="+g.OwnerToken(), "SALLYPORT_CACERT="+g.node.CAFile())
	cmd.Stdout = &output
	cmd.Stderr = &output
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return CommandCost{}, err
	}
	// The peak that the kernel reports after the exit includes the memory of this process, from which the command was forked.
	watching, stop := context.WithCancel(ctx)
	peak := make(chan int64)
	go func() {
		var most int64
		for range retry.ExactTicks(watching, 2*time.Millisecond) {
			most = max(most, peakMemoryOf(cmd.Process.Pid))
		}
		peak <- most
	}()
	err := cmd.Wait()
	cost := CommandCost{Took: time.Since(began), CPU: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	stop()
	cost.PeakMemory = <-peak
	cost.Output = output.String()
	if err != nil {
		return CommandCost{}, fmt.Errorf("sallyport %s: %w: %s", strings.Join(args, " "), err, &output)
	}
	return cost, nil
}
