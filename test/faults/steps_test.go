//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// stepsVariable is the environment variable with the path of the test's Unix socket. A node built with the tag "faults" reports each step
// of its token refreshes there.
const stepsVariable = "SALLYPORT_FAULT_STEPS"

// Step is a step of a refresh attempt, named as in package refresh.
type Step string

// A refresh attempt takes these steps in this order.
const (
	StepBegin    Step = "begin"
	StepBegun    Step = "begun"
	StepMarked   Step = "marked"
	StepAnswered Step = "answered"
	StepKept     Step = "kept"
	StepDone     Step = "done"
)

// attemptTrace records when a refresh attempt reached each step. The field credential is empty until the node has reported StepBegun.
type attemptTrace struct {
	attempt    string
	node       string
	credential string
	at         map[Step]time.Duration
}

// pausedAttempt is a refresh attempt that is blocked at a step until the test releases it.
type pausedAttempt struct {
	attemptTrace
	step    Step
	release func()
}

// steps is the server to which nodes report each step of a token refresh. It lets the refresh continue at once, unless the test has called
// setTrap to pause a refresh at that step.
type steps struct {
	path     string
	listener net.Listener
	clock    clock
	work     sync.WaitGroup

	mu    sync.Mutex // mu protects the fields below.
	ways  map[string]*attemptTrace
	wants Step // wants is the step at which the next refresh is to be paused, or "" if there is none.
	trap  chan pausedAttempt
}

func listenSteps(path string, clk clock) (*steps, error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	s := &steps{path: path, listener: l, clock: clk, ways: map[string]*attemptTrace{}}
	s.work.Go(s.accept)
	return s, nil
}

func (s *steps) close() error {
	err := s.listener.Close()
	s.work.Wait()
	return err
}

func (s *steps) accept() {
	for {
		conn, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			go s.serve(conn)
		}
	}
}

// serve records one reported step of a token refresh. If the test has asked to pause at that step, serve blocks the refresh until the test
// releases it or its node exits.
func (s *steps) serve(conn net.Conn) {
	defer conn.Close()
	var report struct {
		Node, Attempt, Credential string
		Step                      Step
	}
	if json.NewDecoder(conn).Decode(&report) != nil {
		return // The report is incomplete if the node was killed while sending it.
	}
	released := make(chan struct{})
	v, trap := s.note(report.Node, report.Attempt, report.Credential, report.Step)
	if trap == nil {
		return
	}
	v.release = sync.OnceFunc(func() { close(released) })
	trap <- v
	gone := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, conn)
		close(gone)
	}()
	select {
	case <-released:
	case <-gone:
	}
}

// note records that a token refresh has reached a step. If the test is waiting to pause a refresh at that step, note also returns the
// channel on which the test waits. Only the first such refresh gets the channel.
func (s *steps) note(node, attempt, credential string, step Step) (pausedAttempt, chan pausedAttempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.ways[attempt]
	if !ok {
		w = &attemptTrace{attempt: attempt, node: node, at: map[Step]time.Duration{}}
		s.ways[attempt] = w
	}
	if credential != "" {
		w.credential = credential
	}
	w.at[step] = s.clock.now()
	if s.wants != step || (step != StepBegin && w.credential == "") {
		return pausedAttempt{}, nil
	}
	trap := s.trap
	s.wants, s.trap = "", nil
	return pausedAttempt{attemptTrace: w.copy(), step: step}, trap
}

func (w *attemptTrace) copy() attemptTrace {
	out := *w
	out.at = map[Step]time.Duration{}
	for step, at := range w.at {
		out.at[step] = at
	}
	return out
}

// next blocks the next refresh attempt that reaches a step, and returns it. The caller must release it.
func (s *steps) next(ctx context.Context, step Step) (pausedAttempt, error) {
	trap := s.setTrap(step)
	select {
	case v := <-trap:
		return v, nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	if s.trap == trap {
		s.wants, s.trap = "", nil
	}
	s.mu.Unlock()
	select {
	case v := <-trap: // A refresh may have been paused just as ctx expired. It must be released, or it would stay blocked.
		v.release()
	default:
	}
	return pausedAttempt{}, ctx.Err()
}

// setTrap arranges for the next refresh attempt that reaches a step to be blocked there.
func (s *steps) setTrap(step Step) chan pausedAttempt {
	trap := make(chan pausedAttempt, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wants, s.trap = step, trap
	return trap
}

// traceOf returns the steps that an attempt has reported so far.
func (s *steps) traceOf(attempt string) (attemptTrace, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.ways[attempt]
	if !ok {
		return attemptTrace{}, false
	}
	return w.copy(), true
}

// lastMarked returns the attempt at a credential that most recently reached StepMarked, the last step before the token request.
func (s *steps) lastMarked(credential string) (last attemptTrace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.ways {
		if w.credential == credential && w.at[StepMarked] > last.at[StepMarked] {
			last = w.copy()
		}
	}
	return last
}
