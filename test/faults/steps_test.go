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

// stepsVariable names the socket to which a node that was built with the tag faults reports the steps of its refresh attempts.
const stepsVariable = "SALLYPORT_FAULT_STEPS"

// Step is a step of an attempt to refresh, as package refresh calls it.
type Step string

// The steps, in their order.
const (
	StepBegin    Step = "begin"
	StepBegun    Step = "begun"
	StepMarked   Step = "marked"
	StepAnswered Step = "answered"
	StepKept     Step = "kept"
	StepDone     Step = "done"
)

// way records when an attempt reached each step. Its credential is known once it has begun.
type way struct {
	attempt    string
	node       string
	credential string
	at         map[Step]time.Duration
}

// visit is an attempt that waits at a step for its release.
type visit struct {
	way
	step    Step
	release func()
}

// steps receives the nodes' step reports. It releases every attempt at once, except the one that a trap is waiting for.
type steps struct {
	path     string
	listener net.Listener
	clock    clock
	work     sync.WaitGroup

	mu    sync.Mutex // protects the following
	ways  map[string]*way
	wants Step // of the trap, empty if none is set
	trap  chan visit
}

func listenSteps(path string, clk clock) (*steps, error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	s := &steps{path: path, listener: l, clock: clk, ways: map[string]*way{}}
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

// serve notes one step of an attempt, and holds the attempt there if it is in the trap, until it is released or its node has ended.
func (s *steps) serve(conn net.Conn) {
	defer conn.Close()
	var report struct {
		Node, Attempt, Credential string
		Step                      Step
	}
	if json.NewDecoder(conn).Decode(&report) != nil {
		return // the node was killed while it told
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

// note records that an attempt has reached a step, and returns the trap if one is waiting for that step. A trap fires once.
func (s *steps) note(node, attempt, credential string, step Step) (visit, chan visit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.ways[attempt]
	if !ok {
		w = &way{attempt: attempt, node: node, at: map[Step]time.Duration{}}
		s.ways[attempt] = w
	}
	if credential != "" {
		w.credential = credential
	}
	w.at[step] = s.clock.now()
	if s.wants != step || (step != StepBegin && w.credential == "") {
		return visit{}, nil
	}
	trap := s.trap
	s.wants, s.trap = "", nil
	return visit{way: w.copy(), step: step}, trap
}

func (w *way) copy() way {
	out := *w
	out.at = map[Step]time.Duration{}
	for step, at := range w.at {
		out.at[step] = at
	}
	return out
}

// next waits for the next attempt that comes to a step, and holds it there. It must be released.
func (s *steps) next(ctx context.Context, step Step) (visit, error) {
	trap := s.set(step)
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
	case v := <-trap: // it came at the last moment
		v.release()
	default:
	}
	return visit{}, ctx.Err()
}

// set sets the trap for the next attempt at a step.
func (s *steps) set(step Step) chan visit {
	trap := make(chan visit, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wants, s.trap = step, trap
	return trap
}

// way returns the steps that an attempt has reported so far.
func (s *steps) way(attempt string) (way, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.ways[attempt]
	if !ok {
		return way{}, false
	}
	return w.copy(), true
}
