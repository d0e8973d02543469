package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

// The goals of redaction beside release 0.8.0.
const (
	maxRedactedCallRatio = 0.95
	maxCleanSearchRatio  = 0.60 // for the CPU that a redaction adds to a call in whose JSON it finds nothing
)

// The indexes of redactionWays.
const (
	unredacted = iota
	withMatches
	withoutMatches
)

func redactionWays() []resultWay {
	way := func(name string, classes ...string) resultWay {
		return resultWay{name: name, isUser: true, isMerged: true, redaction: &manifest.RedactionSpec{Classes: classes}}
	}
	return []resultWay{
		unredacted:     {name: "user", isUser: true, isMerged: true},
		withMatches:    way("matches", "email", "phone", "card"),
		withoutMatches: way("no-matches", "phone", "card", "iban", "national-id"),
	}
}

// benchRedaction runs the scenario "redaction".
func benchRedaction(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	f := flag.NewFlagSet("sallyport-bench redaction", flag.ContinueOnError)
	s.againstFlag(f)
	f.IntVar(&s.rounds, "rounds", s.rounds, "least number of rounds")
	if err := s.parse(f, args); err != nil {
		return err
	}
	if s.earlier == "" {
		return errors.New("redaction needs -against")
	}
	if err := s.compareRedaction(ctx); err != nil {
		return err
	}
	return s.finishAndJudge("")
}

// compareRedaction judges the CPU of redacting 200 kB of JSON, beside the program that -against names.
func (s *suite) compareRedaction(ctx context.Context) (err error) {
	if s.earlier == "" {
		return nil
	}
	w := workload{name: "200kB-session", shape: corpus.Records, bytes: large, framing: peer.AsEvent, isLegacy: true}.withTLS("h2", peer.TLS)
	upstream, err := w.startUpstream()
	if err != nil {
		return err
	}
	running := closers{upstream}
	defer func() { err = errors.Join(err, running.Close()) }()
	var servers []server
	for _, program := range []string{s.sallyport(), s.earlier} {
		nodes, subjects, err := startWays(ctx, program, upstream, redactionWays(), w)
		if err != nil {
			return err
		}
		running, servers = slices.Concat(nodes, running), append(servers, subjects...)
	}
	calls, searches, err := redactionRatios(ctx, s.rounds, w.scenario(0), servers)
	if err != nil {
		return fmt.Errorf("compare redaction with %s: %w", s.earlier, err)
	}
	s.ratioGoal("a redacted call with 200 kB: CPU", calls, maxRedactedCallRatio)
	s.ratioGoal("redacting 200 kB of JSON without a match: CPU", searches, maxCleanSearchRatio)
	return nil
}

// redactionRatios returns both ratios for each round. servers has the redactionWays of this build, and then those of the other.
func redactionRatios(ctx context.Context, rounds int, s scenario, servers []server) (calls, searches []float64, err error) {
	for i := range servers {
		servers[i].kept = new(load.Kept)
		defer servers[i].kept.Close()
	}
	turn, err := warmUp(ctx, s, servers)
	if err != nil {
		return nil, nil, err
	}
	for needsAnotherRound(calls, rounds, maxRedactedCallRatio) || needsAnotherRound(searches, rounds, maxCleanSearchRatio) {
		spent, err := takeTurns(ctx, turn, servers)
		if err != nil {
			return nil, nil, err
		}
		call, search := redactionRatiosOf(spent[:len(spent)/2], spent[len(spent)/2:])
		calls, searches = append(calls, call), append(searches, search)
	}
	return calls, searches, nil
}

// redactionRatiosOf compares the CPU times of two builds, which are indexed like redactionWays.
func redactionRatiosOf(current, earlier []time.Duration) (call, search float64) {
	searching := func(spent []time.Duration) float64 { return float64(spent[withoutMatches] - spent[unredacted]) }
	return float64(current[withMatches]) / float64(earlier[withMatches]), searching(current) / searching(earlier)
}
