//go:build faults

package faults

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// process is a node's process, which is started again and again on the same data.
type process struct {
	node     int
	name     string
	first    []string // The first start uses these arguments.
	again    []string // Every restart uses these arguments.
	env      []string // These variables are added to the test's own environment.
	program  string
	network  Network
	logPath  string
	findings *Findings
	work     sync.WaitGroup

	mu      sync.Mutex        // mu protects the fields below.
	latest  *testnode.Process // latest is the most recently started process, or nil before the first start.
	wanted  bool              // wanted is set while the process should be running.
	started int
	// unwanted counts the unexpected exits.
	unwanted int
}

// start starts the process, if it does not run.
func (p *process) start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted = true
	return p.launch()
}

// Like a supervisor, the test restarts a node that exits unexpectedly. These constants are the delay before a restart, and the number of
// exits after which the test gives up.
const (
	restartAfter = time.Second
	mostRestarts = 10
)

// errGaveUp means that a node has exited unexpectedly so often that the test no longer restarts it.
var errGaveUp = fmt.Errorf("the node ended by itself %d times and was not started again", mostRestarts)

// hasGivenUp reports whether the node has exited too often to be restarted again.
func (p *process) hasGivenUp() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unwanted >= mostRestarts
}

func (p *process) launch() error {
	if p.latest != nil && p.latest.Running() {
		return nil
	}
	args := p.again
	if p.started == 0 {
		args = p.first
	}
	log, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // Closing the log here is safe, because the child process has its own file descriptor.
	if _, err := fmt.Fprintf(log, "--- start %d at %s: sallyport %q\n", p.started+1, time.Now().Format(time.RFC3339Nano), args); err != nil {
		return err
	}
	cmd := exec.Command(p.program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = testnode.Environ(p.env...)
	if err := p.network.Start(p.node, cmd); err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	p.started++
	latest := testnode.Watch(cmd)
	p.latest = latest
	p.work.Go(func() { p.watch(latest) })
	return nil
}

// watch waits for a process to exit. If the test did not stop the process, watch records a failure and restarts the node.
func (p *process) watch(latest *testnode.Process) {
	err := latest.Wait()
	p.mu.Lock()
	unwanted := p.wanted && p.latest == latest
	if unwanted {
		p.unwanted++
	}
	p.mu.Unlock()
	if !unwanted {
		return
	}
	p.findings.Add("node ended by itself", "%s: %v: %s (%s)", p.name, err, p.lastLogLine(), p.logPath)
	time.Sleep(restartAfter)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.wanted && p.unwanted < mostRestarts {
		if err := p.launch(); err != nil {
			p.findings.Add("harness", "%v", err)
		}
	}
}

// kill sends SIGKILL to the process, and waits for it to exit.
func (p *process) kill() error { return p.end(os.Kill) }

// replace stops the process gracefully, and starts another program on the same data directory.
func (p *process) replace(program string) error {
	if err := p.end(syscall.SIGTERM); err != nil {
		return err
	}
	p.mu.Lock()
	p.program = program
	p.mu.Unlock()
	return p.start()
}

func (p *process) end(with os.Signal) error {
	p.mu.Lock()
	p.wanted = false
	latest := p.latest
	p.mu.Unlock()
	if latest == nil {
		return nil
	}
	return latest.Stop(with)
}

func (p *process) signal(s os.Signal) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.latest == nil {
		return nil
	}
	return p.latest.Signal(s)
}

func (p *process) pause() error  { return p.signal(syscall.SIGSTOP) }
func (p *process) resume() error { return p.signal(syscall.SIGCONT) }

// close stops the process, and does not restart it.
func (p *process) close() error {
	err := p.kill()
	p.work.Wait()
	return err
}

// lastLogLine returns the last line of the process's log.
func (p *process) lastLogLine() string {
	text, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return lastLine(text)
}

// findCrashes lists the signs of a crash, such as a panic, in the process's log.
func (p *process) findCrashes() []string {
	text, err := os.ReadFile(p.logPath)
	if err != nil {
		return []string{err.Error()}
	}
	if crash := testnode.Crash(string(text)); crash != "" {
		return []string{fmt.Sprintf("%s: %.300s (%s)", p.name, crash, p.logPath)}
	}
	return nil
}
