package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"
)

// busy is one run of the scenario "busy".
type busy struct {
	*suite
	bursts  []burst
	clients int
	// current and other have the results of this program, and of the one that -against names, in the same order.
	current, other []burstResult
}

// benchBusy runs the scenario "busy".
func benchBusy(ctx context.Context, args []string, out io.Writer) (err error) {
	b := &busy{suite: newSuite(out), bursts: bursts()}
	processors := []int{1, 2}
	f := flag.NewFlagSet("sallyport-bench busy", flag.ContinueOnError)
	choiceFlag(f, "only", &b.bursts, func(one burst) string { return one.name }, nil)
	choiceFlag(f, "processors", &processors, strconv.Itoa, nil)
	f.IntVar(&b.clients, "clients", 500, "number of results, lists or editors in a burst; h3 has twice as many handshakes, tls four times")
	f.StringVar(&b.callOptions.report, "report", "", "folder for the report, the nodes' logs and the leader's profiles")
	b.againstFlag(f)
	if err := b.parse(f, args); err != nil {
		return err
	}
	if b.clients < 1 {
		return errors.New("-clients must be at least 1")
	}
	for _, count := range processors {
		if err = b.runWith(ctx, count); err != nil {
			break
		}
	}
	b.reportBursts()
	return errors.Join(err, b.finish(b.callOptions.report)) // what was measured before a failure is still worth reading
}

// runWith starts a cluster of each program. They take turns at each burst, so that other load on the machine affects them alike.
func (b *busy) runWith(ctx context.Context, processors int) (err error) {
	b.say("starting nodes with GOMAXPROCS=%d", processors)
	clusters := []*busyCluster{{label: "this", program: b.sallyport()}}
	if b.earlier != "" {
		clusters = append(clusters, &busyCluster{label: "other", program: b.earlier})
	}
	var starting errgroup.Group
	for _, c := range clusters {
		c.processors, c.clients = processors, b.clients
		if b.callOptions.report != "" {
			c.reportDir = filepath.Join(b.callOptions.report, fmt.Sprint(c.label, "-", processors))
		}
		defer func() { err = errors.Join(err, c.close()) }()
		starting.Go(func() error { return c.start(ctx) })
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	for _, one := range b.bursts {
		results := make([]burstResult, len(clusters))
		for i, c := range clusters {
			b.say("%s at %s", one.name, c.program)
			results[i], err = c.measure(ctx, one)
			if err != nil {
				return fmt.Errorf("burst %s at %s: %w", one.name, c.program, err)
			}
		}
		b.current = append(b.current, results[0])
		b.other = append(b.other, results[1:]...)
	}
	return nil
}
