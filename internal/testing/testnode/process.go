package testnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Patience is the timeout of every wait. It is long enough for a busy machine and short enough to expose a hang.
const Patience = 2 * time.Minute

// Process is a started command. Any number of goroutines may wait for it to exit.
type Process struct {
	Cmd   *exec.Cmd
	ended chan struct{}
	err   error
}

// Start starts a command.
func Start(cmd *exec.Cmd) (*Process, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return Watch(cmd), nil
}

// Watch takes over a command that the caller has started, for example in a network namespace.
func Watch(cmd *exec.Cmd) *Process {
	p := &Process{Cmd: cmd, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		p.err = cmd.Wait()
	}()
	return p
}

// Ended returns a channel that is closed when the process has exited and all its output is written.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Wait waits for the process to exit and returns the result of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.ended
	return p.err
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(s os.Signal) error {
	if err := p.Cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Stop sends a signal and waits for the process to exit, with any status. After Patience it kills the process and returns an error.
func (p *Process) Stop(s os.Signal) error {
	if err := p.Signal(s); err != nil {
		return err
	}
	select {
	case <-p.ended:
		return nil
	case <-time.After(Patience):
		return errors.Join(fmt.Errorf("%s still runs %v after the signal %q", p.Name(), Patience, s), p.Signal(os.Kill))
	}
}

// Name returns the base name of the executable.
func (p *Process) Name() string { return filepath.Base(p.Cmd.Args[0]) }

// Await calls check until it returns nil. It gives up when ctx is done, after Patience, and when one of the processes has ended.
func Await(ctx context.Context, check func(context.Context) error, needs ...*Process) error {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for began := time.Now(); ; {
		var ended *Process // determined before the check, so that the check sees the process's final output
		for _, p := range needs {
			if !p.Running() {
				ended = p
			}
		}
		err := check(ctx)
		if err == nil {
			return nil
		}
		if ended != nil {
			return fmt.Errorf("%s ended (%s): %w", ended.Name(), ended.Cmd.ProcessState, err)
		}
		select {
		case <-time.After(min(time.Millisecond+time.Since(began)/20, 50*time.Millisecond)): // poll quickly at first
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// AwaitLine waits until an output of the process has a complete line that contains text, and returns the first such line.
func (p *Process) AwaitLine(from *Output, text string) (found string, err error) {
	err = Await(context.Background(), func(context.Context) error {
		for line := range strings.Lines(from.String()) {
			if strings.Contains(line, text) && strings.HasSuffix(line, "\n") {
				found = strings.TrimSuffix(line, "\n")
				return nil
			}
		}
		return fmt.Errorf("no line has %q", text)
	}, p)
	return found, err
}

// Output collects what a process writes while others read it.
type Output struct {
	Keep int // keep only the last Keep bytes; 0: keep everything

	mu   sync.Mutex // protects the following
	text []byte
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	if o.Keep > 0 {
		o.text = o.text[max(0, len(o.text)-o.Keep):]
	}
	return len(p), nil
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// Crash returns a Go program's output starting at a panic, fault or data race report, or "" if there is none.
func Crash(output string) string {
	for _, sign := range []string{"panic: ", "a task has panicked", "fatal error: ", "unexpected fault address", "DATA RACE", "goroutine "} {
		if at := strings.Index(output, sign); at >= 0 {
			return output[at:]
		}
	}
	return ""
}
