package demo

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// meanPause is the average time between two calls of the whole company.
const meanPause = time.Second

// habit is a call that a worker makes again and again. A few habits are denied or fail, so that the console has something to explain.
type habit struct {
	weight int // how often the worker makes this call, relative to the others
	call   request
}

// worker is an employee or a program that calls tools while the demo runs.
type worker struct {
	clientID string // of an agent in company.yaml
	person   string // the employee's subject; empty for a program
	habits   []habit
}

func workers() []worker {
	all := []worker{{clientID: "report-bot", habits: reportBotHabits()}}
	for _, d := range departments() {
		for _, p := range d.members {
			all = append(all, worker{clientID: "workbench", person: p.Subject, habits: d.habits})
		}
	}
	return all
}

func (w worker) chooseCall() request {
	var calls []request
	for _, h := range w.habits {
		calls = append(calls, slices.Repeat([]request{h.call}, h.weight)...)
	}
	return calls[rand.N(len(calls))]
}

// startTraffic spreads the workers over the nodes, and has them call until stop is called. The demo's user may suspend a worker, delete a
// server or demand approvals, so each worker waits only for its own calls, and carries on whatever the answer is.
func (s *environment) startTraffic(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	all := workers()
	longestPause := 2 * meanPause * time.Duration(len(all))
	for i, w := range all {
		node := s.nodes[i%len(s.nodes)]
		working.Go(func() {
			for pause := time.Duration(i+1) * meanPause; retry.Sleep(ctx, pause) == nil; pause = rand.N(longestPause) {
				if _, err := s.callAs(ctx, w, node, w.chooseCall()); err != nil && ctx.Err() == nil {
					slog.Warn("a call of the demo's company failed", "client", w.clientID, "user", w.person, "err", err)
				}
			}
		})
	}
	return func() {
		cancel()
		working.Wait()
	}
}

// callAs makes one call for a worker. If the gateway asks the employee to connect an account, they do so, for their next call.
func (s *environment) callAs(ctx context.Context, w worker, node *member, call request) (response, error) {
	caller, err := s.signInWorker(w, node)
	if err != nil {
		return response{}, err
	}
	got, err := caller.send(ctx, call)
	if address := got.connectURL(); address != "" {
		_, err = s.Visit(ctx, address, w.person)
	}
	return got, err
}

// signInWorker returns a client with a new token of the identity provider. Each call gets one, so none expires however long the demo runs.
func (s *environment) signInWorker(w worker, node *member) (caller agent, err error) {
	caller = agent{name: w.clientID, gateway: node.URL(), http: s.network}
	if w.person == "" {
		caller.token, err = s.provider.MachineToken(w.clientID, s.first().URL())
	} else {
		caller.token, err = s.provider.PersonToken(w.person, w.clientID, s.first().URL())
	}
	return caller, err
}
