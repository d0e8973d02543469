package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// rateSlice is how long a server is measured at a time. Most of a node's periodic work, such as the sync of the audit log, falls
	// into a whole second exactly once.
	rateSlice = time.Second
	// slicesPerRound makes a round long enough to have its share of garbage collections.
	slicesPerRound = 2
	// At full load, a round has fullTurns turns, in which each of rateWorkers makes callsPerFullTurn calls.
	rateWorkers, fullTurns, callsPerFullTurn = 64, 10, 8
)

// Special values of fixedRate.perSecond.
const (
	noLoad   = 0 // the clients stay connected
	fullLoad = -1
)

// fixedRate is a number of calls a second, and the most CPU that a node may use for them relative to the other build.
type fixedRate struct {
	perSecond int
	goal      float64
}

// fixedRates has the goals beside release 0.8.0. Raise those below 1 when a later release becomes the baseline.
func fixedRates() []fixedRate {
	return []fixedRate{{noLoad, 0.80}, {20, 0.85}, {200, 0.85}, {2000, 1.03}, {fullLoad, 1.03}}
}

func (r fixedRate) String() string {
	switch r.perSecond {
	case noLoad:
		return "idle"
	case fullLoad:
		return "full"
	}
	return strconv.Itoa(r.perSecond)
}

// unitsPerRound returns the number of calls in a round, or of seconds if the node is idle.
func (r fixedRate) unitsPerRound() float64 {
	if r.perSecond == fullLoad {
		return rateWorkers * fullTurns * callsPerFullTurn
	}
	return (slicesPerRound * rateSlice).Seconds() * float64(max(r.perSecond, 1))
}

// rateWorkloads are a user's small calls to an upstream with TLS. Upstreams do not speak HTTP/3.
func rateWorkloads(isLegacy bool) []workload {
	small := workload{name: "400B-tls", framing: peer.AsEvent, isLegacy: isLegacy}
	if isLegacy {
		small.name = "400B-session"
	}
	return []workload{small.withTLS("h1", peer.TLSHTTP1), small.withTLS("h2", peer.TLS), small.withTLS("h3", peer.TLS)}
}

// benchRates runs the scenario "rates".
func benchRates(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	rates, protocols := fixedRates(), []string{"h1", "h2", "h3"}
	f := flag.NewFlagSet("sallyport-bench rates", flag.ContinueOnError)
	choiceFlag(f, "only", &rates, fixedRate.String, nil)
	choiceFlag(f, "protocols", &protocols, func(name string) string { return name }, nil)
	isModern := f.Bool("modern", false, "call without sessions")
	s.againstFlag(f)
	f.IntVar(&s.rounds, "rounds", s.rounds, "number of rounds; each round measures every target at one rate")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report")
	if err := s.parse(f, args); err != nil {
		return err
	}
	chosen := slices.DeleteFunc(rateWorkloads(!*isModern), func(w workload) bool { return !slices.Contains(protocols, w.protocol) })
	s.rates(ctx, chosen, rates, s.rounds)
	return s.finishAndJudge(s.callOptions.report)
}

func (s *suite) allRates(ctx context.Context) error {
	s.rates(ctx, rateWorkloads(true), fixedRates(), 5*s.rounds)
	return ctx.Err()
}

// rates reports what it could measure. A failure does not stop the other workloads, but fails the benchmark at its end.
// A rate that may have missed its goal by chance gets up to maxRounds rounds.
func (s *suite) rates(ctx context.Context, all []workload, rates []fixedRate, maxRounds int) {
	var results []rateResult
	for _, w := range all {
		measured, err := s.measureRates(ctx, w, rates, maxRounds)
		results = append(results, measured...)
		if err != nil {
			s.problems = append(s.problems, fmt.Errorf("%s: %w", w.name, err))
		}
	}
	s.reportRates(results)
}

// ratedServer is a server whose connections stay open for all rates.
type ratedServer struct {
	server
	scheduling func() (peer.Scheduling, error)
}

// measureRates starts the reverse proxy, a node, and a node of the other build if there is one, and measures them at each rate.
func (s *suite) measureRates(ctx context.Context, w workload, rates []fixedRate, maxRounds int) (results []rateResult, err error) {
	upstream, err := w.startUpstream()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	proxy, err := peer.Reverse(peer.Options{}, upstream)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, proxy.Close()) }()
	servers := []ratedServer{{subjectOf(proxy, w.protocol), proxy.Scheduling}}
	for _, program := range s.programs() {
		nodes, subjects, startErr := startWays(ctx, program, upstream, []resultWay{userWay}, w)
		if startErr != nil {
			return nil, startErr
		}
		defer func() { err = errors.Join(err, nodes.Close()) }()
		servers = append(servers, ratedServer{subjects[0], nodes[0].(*peer.Employee).Scheduling})
	}
	calls := w.scenario(rateSlice)
	calls.connections = 4
	calls.workers = rateWorkers
	for i := range servers {
		servers[i].kept = new(load.Kept)
		defer servers[i].kept.Close()
		if _, err := runWithoutFailures(ctx, calls, servers[i].server); err != nil { // connects, and fills the caches and pools
			return nil, err
		}
	}
	for _, rate := range rates {
		// The work that earlier calls have left behind, such as counting their records, does not belong to this rate.
		if err := retry.Sleep(ctx, 2*rateSlice); err != nil {
			return results, err
		}
		result := rateResult{workload: w.name, rate: rate, costs: make([]roundCosts, len(servers))}
		for round := 0; round < s.rounds || (round < maxRounds && result.mayMissByChance()); round++ {
			costs, err := measureRound(ctx, rate, calls, servers)
			if err != nil {
				return results, err
			}
			result.add(costs)
		}
		results = append(results, result)
	}
	return results, nil
}

// programs returns the path of this build, and then that of the other build if there is one.
func (s *suite) programs() []string {
	if s.earlier == "" {
		return []string{s.sallyport()}
	}
	return []string{s.sallyport(), s.earlier}
}

// measureRound returns what each server has used in one round.
func measureRound(ctx context.Context, rate fixedRate, calls scenario, servers []ratedServer) ([]peer.Scheduling, error) {
	switch rate.perSecond {
	case noLoad: // idle servers do not disturb each other, so they need no turns
		return costsDuring(servers, func() error { return retry.Sleep(ctx, slicesPerRound*rateSlice) })
	case fullLoad: // the cost includes the work that a server does after its turn
		return costsDuring(servers, func() error { return callAtFullLoad(ctx, calls, servers) })
	}
	calls.rate = float64(rate.perSecond)
	costs := make([]peer.Scheduling, len(servers))
	for range slicesPerRound {
		for _, i := range rand.Perm(len(servers)) {
			slice, err := costsDuring(servers[i:i+1], func() error { return callAtRate(ctx, calls, servers[i].server) })
			if err != nil {
				return nil, err
			}
			costs[i] = costs[i].Plus(slice[0])
		}
	}
	return costs, nil
}

func callAtFullLoad(ctx context.Context, calls scenario, servers []ratedServer) error {
	calls.calls = callsPerFullTurn
	calls.length = time.Minute // reached only if a server hangs
	for range fullTurns {
		for _, i := range rand.Perm(len(servers)) {
			if _, err := runWithoutFailures(ctx, calls, servers[i].server); err != nil {
				return err
			}
		}
	}
	return nil
}

func callAtRate(ctx context.Context, calls scenario, on server) error {
	o, err := runWithoutFailures(ctx, calls, on)
	if err != nil {
		return err
	}
	if want := int64(calls.rate * calls.length.Seconds()); o.Requests != want {
		return fmt.Errorf("%s took %d calls in %s, and not %d: the machine is too busy for this rate", on.name, o.Requests, calls.length, want)
	}
	return nil
}

// costsDuring returns what each server uses while work runs.
func costsDuring(servers []ratedServer, work func() error) (costs []peer.Scheduling, err error) {
	costs = make([]peer.Scheduling, len(servers))
	for i, one := range servers {
		costs[i], err = one.scheduling()
		if err != nil {
			return nil, err
		}
	}
	if err := work(); err != nil {
		return nil, err
	}
	for i, one := range servers {
		after, err := one.scheduling()
		if err != nil {
			return nil, err
		}
		costs[i] = after.Since(costs[i])
	}
	return costs, nil
}
