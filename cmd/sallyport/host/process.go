package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// exitGrace is how long a process has to exit after its input is closed, and again after SIGTERM (MCP, Lifecycle, Shutdown).
	exitGrace = time.Second
	// maxProbeWait limits the wait for a sign of life from a process that has left a call unanswered.
	maxProbeWait = 30 * time.Second
)

var errNotStarted = errors.New("could not be started: the host's log has the reason")

// process is one run of a server. Its errors continue a sentence that begins with "the server NAME".
type process struct {
	key        processKey
	credential credential
	log        *slog.Logger
	router     *router
	started    time.Time
	ctx        context.Context // ends, with the reason as its cause, when the process has failed or is to stop
	cancel     context.CancelCauseFunc
	pool       *pool
	probing    atomic.Bool
	compared   sync.Once     // its lists are compared with the catalog once
	exited     chan struct{} // closed once the program and its descendants have exited

	ready chan struct{} // closed once initialized is set
	// initialized is the server's response to initialize. If that is an error, the server is of the modern era.
	initialized *mcp.Message
}

func newProcess(key processKey, c credential, pl *pool) *process {
	p := &process{
		key: key, credential: c, router: newRouter(key), started: time.Now(), pool: pl, ready: make(chan struct{}), exited: make(chan struct{}),
		log: pl.log.With("server", key.server.name, "subject", key.caller.subject, "agent", key.caller.agent),
	}
	if key.isLister {
		p.log = pl.log.With("server", key.server.name, "purpose", "lists")
	}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

func (p *process) fail(cause error) { p.pool.recordFailure(p, cause) }

func (p *process) isReady() bool { return isClosed(p.ready) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (p *process) awaitReady(ctx context.Context) error {
	select {
	case <-p.ready:
		return nil
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// run starts the program, and returns when the program and its descendants have exited.
func (p *process) run() {
	defer func() { p.credential.values = nil }() // sessions refer to the process after its end
	var pkg *installed
	var err error
	if p.key.server.npx != nil {
		if pkg, err = p.pool.installer.await(p.ctx, p.key.server); err != nil {
			p.fail(err)
		}
	}
	if p.ctx.Err() != nil {
		return
	}
	dirs, remove, err := p.pool.launcher.directoriesOf(p.key)
	defer remove()
	if err == nil && p.pool.launcher.isolates {
		link, removeLink, err := dirs.shortTmp()
		defer removeLink()
		if err != nil {
			p.log.Warn("the server's TMPDIR is too long for a Unix socket, which browsers need: choose a shorter dataDir", "error", err)
		}
		dirs.tmpLink = link
	}
	var child *child
	if err == nil {
		child, err = p.start(dirs, pkg)
	}
	if err != nil {
		p.log.Error("the server could not be started", "error", err)
		p.fail(errNotStarted)
		return
	}
	p.key.server.history.update(func(h *history) { h.status.Starts++; h.status.Processes++ })
	defer p.key.server.history.update(func(h *history) { h.status.Processes-- })
	p.supervise(child)
}

func (p *process) start(dirs directories, pkg *installed) (*child, error) {
	cmd, err := p.pool.launcher.command(p.key, p.credential, dirs, pkg)
	if err != nil {
		return nil, err
	}
	return startChild(cmd)
}

// failOnPanic returns f, changed to end the process if it panics. The waiting calls then fail, and the next call starts another process.
func (p *process) failOnPanic(f func()) func() {
	return func() {
		if err := task.Try(f); err != nil {
			p.fail(err)
		}
	}
}

// supervise talks to a running program until it exits or is to stop.
func (p *process) supervise(child *child) {
	log := p.log.With("pid", child.Process.Pid)
	log.Info("the server has started")
	exited := make(chan struct{})
	var readers, others task.Background
	out := newOutput(log, p.credential.masker(), p.fail)
	readers.Go(p.failOnPanic(func() { out.logStream("stderr", child.stderr) }))
	readers.Go(func() {
		p.failOnPanic(func() { out.readMessages(child.stdout, p) })()
		if !waitFor(exited, 5*exitGrace) { // the exit status is the better explanation
			p.fail(errors.New("closed its standard output"))
		}
	})
	others.Go(p.failOnPanic(func() { p.writeInput(child.stdin) }))
	others.Go(p.failOnPanic(p.initialize))
	others.Go(func() {
		_ = child.Wait() // ProcessState has the outcome
		close(exited)
	})
	drained := make(chan struct{})
	task.Go(func() { readers.Wait(); close(drained) })

	select {
	case <-exited:
	case <-p.ctx.Done():
		_ = child.stdin.Close()
		if !waitFor(exited, exitGrace) {
			child.group.terminate()
			waitFor(exited, exitGrace)
		}
	}
	child.group.kill()
	_ = child.Process.Kill() // it may have left the group
	<-exited
	waitFor(drained, exitGrace) // a last response may still be in the pipe
	p.fail(fmt.Errorf("exited (%s): the host's log has its error output", child.ProcessState))
	closeAll(child.stdin, child.stdout, child.stderr)
	<-drained
	others.Wait()
	level := slog.LevelWarn
	if errors.As(context.Cause(p.ctx), new(stopReason)) {
		level = slog.LevelInfo
	}
	log.Log(context.Background(), level, "the server has ended", "reason", context.Cause(p.ctx).Error(), "status", child.ProcessState.String())
}

func waitFor(done <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// child is a running program with the host's ends of its pipes.
type child struct {
	*exec.Cmd
	group                 *processGroup
	stdin, stdout, stderr *os.File
}

func startChild(cmd *exec.Cmd) (*child, error) {
	c := &child{Cmd: cmd}
	// The pipes of exec.Cmd would be closed by Wait, possibly before their last bytes are read.
	var in, out, errOut *os.File
	var errs [3]error
	in, c.stdin, errs[0] = os.Pipe()
	c.stdout, out, errs[1] = os.Pipe()
	c.stderr, errOut, errs[2] = os.Pipe()
	defer closeAll(in, out, errOut)
	c.Stdin = in
	c.Stdout = out
	c.Stderr = errOut
	err := errors.Join(errs[:]...)
	if err == nil {
		c.group, err = startInGroup(c.Cmd)
	}
	if err != nil {
		closeAll(c.stdin, c.stdout, c.stderr)
	}
	return c, err
}

func closeAll(files ...*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

func (p *process) writeInput(stdin *os.File) {
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.router.input.wake:
		}
		for _, message := range p.router.input.take() {
			for i, b := range message {
				if b == '\n' || b == '\r' { // in valid JSON, these are only white space
					message[i] = ' '
				}
			}
			_, _ = stdin.Write(append(message, '\n')) // a process that cannot be written to exits, or its calls time out
		}
	}
}

// initialize opens the one session that all clients of the process share. Legacy servers get initialize first, because some crash on an
// unknown method. The host declares the requests that it can pass on, and declines those that the client of the moment does not accept.
func (p *process) initialize() {
	s, capabilities := p.key.server, `{"elicitation":{"form":{},"url":{}},"sampling":{}}`
	switch {
	case s.Shared:
		capabilities = `{}`
	case s.Roots:
		capabilities = `{"elicitation":{"form":{},"url":{}},"sampling":{},"roots":{"listChanged":true}}`
	}
	params := fmt.Appendf(nil, `{"protocolVersion":%q,"capabilities":%s,"clientInfo":{"name":"sallyport-host","version":%s}}`,
		mcp.LatestLegacy, capabilities, mcp.Quote(p.pool.version))
	timeout := s.StartTimeout.or(defaultStartTimeout)
	p.initialized = p.ask("initialize", params, timeout)
	if p.initialized == nil {
		p.fail(fmt.Errorf("did not respond within %s of its start (startTimeout)", timeout))
		return
	}
	if p.initialized.Error == nil {
		p.router.input.add(mcp.RequestBody(nil, "notifications/initialized", nil))
		if s.Roots && !p.key.isLister {
			p.ask("ping", nil, time.Second) // a server that asks for roots at its start has done so before it responds
		}
	}
	p.pool.recordReady(p)
}

// ask sends a request of the host's own. It returns nil if no response arrives in time.
func (p *process) ask(method string, params jsontext.Value, timeout time.Duration) *mcp.Message {
	request := &mcp.Message{ID: jsontext.Value("0"), Method: method}
	request.SetParams(params)
	c, err := p.router.begin(nil, request)
	if err != nil {
		return nil
	}
	defer p.router.end(c)
	select {
	case m := <-c.response:
		return m
	case <-p.ctx.Done():
	case <-time.After(timeout):
	}
	return nil
}

// probe ends the process if it hangs, after a call that had shown no sign of life since the given time was abandoned. A server that is
// busy with that call may answer nothing else, so it gets the whole timeout. Any response counts, including an error to the ping.
func (p *process) probe(since time.Time) {
	timeout := p.key.server.Timeout.or(defaultTimeout)
	if time.Since(p.router.recordSilence(since)) < timeout || p.probing.Swap(true) {
		return
	}
	defer p.probing.Store(false)
	wait, asked := min(maxProbeWait, timeout), time.Now()
	if p.ask("ping", nil, wait) == nil && p.router.recordSilence(time.Now()).Before(asked) {
		p.fail(fmt.Errorf("hangs: it responded to nothing for %s (timeout), and then to no ping for %s", timeout, wait))
	}
}
