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

	"github.com/sallyport-gateway/sallyport/node/mcp"
)

const (
	// exitGrace is how long a process has to exit after its input is closed, and again after SIGTERM (MCP, Lifecycle, Shutdown).
	exitGrace = time.Second
	// maxProbeWait limits the wait for a sign of life from a process that has left a call unanswered.
	maxProbeWait = 30 * time.Second
)

// process is one run of a server. Its errors continue a sentence that begins with "the server NAME".
type process struct {
	key        processKey
	credential credential
	log        *slog.Logger
	router     *router
	started    time.Time
	ctx        context.Context // ends, with the reason as its cause, when the process has failed or is to stop
	cancel     context.CancelCauseFunc
	onFailure  func(*process, error)
	probing    atomic.Bool

	ready chan struct{} // closed once initialized is set
	// initialized is the server's response to initialize. If that is an error, the server is of the modern era.
	initialized *mcp.Message
}

func newProcess(key processKey, c credential, log *slog.Logger, onFailure func(*process, error)) *process {
	p := &process{
		key: key, credential: c, router: newRouter(key.server.Shared), started: time.Now(), onFailure: onFailure, ready: make(chan struct{}),
		log: log.With("server", key.server.name, "subject", key.caller.subject, "agent", key.caller.agent),
	}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

func (p *process) fail(cause error) {
	p.onFailure(p, cause)
	p.cancel(cause)
}

func (p *process) isReady() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

// run starts the program, and returns when the program and its descendants have exited.
func (p *process) run(version string) {
	child, err := p.start()
	if err != nil {
		p.log.Error("the server could not be started", "error", err)
		p.fail(errors.New("could not be started: the host's log has the reason"))
		return
	}
	log := p.log.With("pid", child.Process.Pid)
	log.Info("the server has started")
	exited := make(chan struct{})
	var readers, others sync.WaitGroup
	out := newOutput(p, log)
	readers.Go(func() { out.readStderr(child.stderr) })
	readers.Go(func() {
		out.readStdout(child.stdout)
		if !waitFor(exited, 5*exitGrace) { // the exit status is the better explanation
			p.fail(errors.New("closed its standard output"))
		}
	})
	others.Go(func() { p.writeInput(child.stdin) })
	others.Go(func() { p.initialize(version) })
	others.Go(func() {
		_ = child.Wait() // ProcessState has the outcome
		close(exited)
	})
	drained := make(chan struct{})
	go func() { readers.Wait(); close(drained) }()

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

func (p *process) start() (*child, error) {
	args, env := commandOf(p.key, p.credential)
	c := &child{Cmd: exec.Command(args[0], args[1:]...)}
	c.Env, c.Dir = env, p.key.server.Dir
	// The pipes of exec.Cmd would be closed by Wait, possibly before their last bytes are read.
	var in, out, errOut *os.File
	var errs [3]error
	in, c.stdin, errs[0] = os.Pipe()
	c.stdout, out, errs[1] = os.Pipe()
	c.stderr, errOut, errs[2] = os.Pipe()
	defer closeAll(in, out, errOut)
	c.Stdin, c.Stdout, c.Stderr = in, out, errOut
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
func (p *process) initialize(version string) {
	s, capabilities := p.key.server, `{"elicitation":{"form":{},"url":{}},"sampling":{}}`
	switch {
	case s.Shared:
		capabilities = `{}`
	case s.Roots:
		capabilities = `{"elicitation":{"form":{},"url":{}},"sampling":{},"roots":{"listChanged":true}}`
	}
	params := fmt.Appendf(nil, `{"protocolVersion":%q,"capabilities":%s,"clientInfo":{"name":"sallyport-host","version":%s}}`,
		mcp.LatestLegacy, capabilities, mcp.Quote(version))
	timeout := s.StartTimeout.or(defaultStartTimeout)
	if p.initialized = p.ask("initialize", params, timeout); p.initialized == nil {
		p.fail(fmt.Errorf("did not respond within %s of its start (startTimeout)", timeout))
		return
	}
	if p.initialized.Error == nil {
		p.router.input.add(mcp.RequestBody(nil, "notifications/initialized", nil))
	}
	close(p.ready)
}

// ask sends a request of the host's own. It returns nil if no response arrives in time.
func (p *process) ask(method string, params jsontext.Value, timeout time.Duration) *mcp.Message {
	c, err := p.router.begin(nil, &mcp.Message{ID: jsontext.Value("0"), Method: method, Params: params})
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

// probe ends the process if it hangs. Any response to a ping counts, including a modern server's error.
func (p *process) probe() {
	if p.probing.Swap(true) {
		return
	}
	defer p.probing.Store(false)
	if wait := min(maxProbeWait, p.key.server.Timeout.or(defaultTimeout)); p.ask("ping", nil, wait) == nil {
		p.fail(fmt.Errorf("hangs: it left a call unanswered, and then a ping for %s", wait))
	}
}
