package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sizePatience is how long a node gets to start, to join or to stop, and the leader to catch up with the refreshes.
const sizePatience = 15 * time.Minute

// sizeRun is one run of a program's cluster on a company's state. The phases follow each other, each under the traffic of one time of
// day. A phase that fails stops the run. A request that fails is counted, and fails the run at its end.
type sizeRun struct {
	*suite
	options sizeOptions
	binary  string // the program that the nodes run
	logDir  string

	cluster trio
	office  *peer.Office
	traffic *traffic

	forms       staff.Forms
	generated   time.Time      // when the first refresh became due
	caughtUp    time.Time      // when the leader had made the overdue refreshes
	overdue     peer.Refreshes // the refreshes until then
	results     []sizeResult
	backupBytes int64
	nodesAtEnd  []nodeAtEnd
}

// sizePhase is one step of a sizeRun.
type sizePhase struct {
	part    string // the name by which -only selects the phase, or "" if it always runs
	name    string
	traffic rhythm
	do      func(context.Context) error
}

// The names of the phases from which figures are derived.
const (
	phaseOverdue = "overdue refreshes"
	phaseNight   = "night"
	phaseMorning = "morning"
	phaseDay     = "day"
	phaseCalls   = "many calls"
	phaseBackup  = "backup"
)

func (r *sizeRun) phases() []sizePhase {
	o := r.options
	lasting := func(d time.Duration) func(context.Context) error {
		return func(ctx context.Context) error { return retry.Sleep(ctx, d) }
	}
	phases := []sizePhase{
		{name: "generate", do: r.generate},
		{name: "node 1 starts", do: func(ctx context.Context) error { return r.start(ctx, r.cluster.nodes[0]) }},
	}
	if o.starvation > 0 {
		phases = append(phases, sizePhase{name: "node 1 starves", do: r.starve})
	}
	phases = append(phases, sizePhase{"", phaseOverdue, nightRhythm, r.catchUp})
	for i := 2; i <= o.nodes; i++ {
		phases = append(phases, sizePhase{"join", fmt.Sprintf("node %d joins", i), dayRhythm, r.join})
	}
	phases = append(phases, []sizePhase{
		{"night", phaseNight, nightRhythm, lasting(o.length)},
		{"morning", phaseMorning, morningRhythm, r.traffic.startEditors},
		{"day", phaseDay, dayRhythm, lasting(o.length)},
		{"calls", phaseCalls, callsRhythm, lasting(o.length / 2)},
		{"snapshot", "periodic snapshots", dayRhythm, r.provokeSnapshots},
		{"restart", o.restart + " restarts", dayRhythm, r.restart},
		{"backup", phaseBackup, dayRhythm, r.saveBackup},
		{"leavers", "leavers call", dayRhythm, r.forEachLeaver(r.traffic.callAsLeaver)},
		{"leavers", "leavers leave", dayRhythm, r.forEachLeaver(r.deactivate)},
		{"leavers", "leavers are refused", dayRhythm, r.forEachLeaver(r.traffic.checkRefused)},
	}...)
	return slices.DeleteFunc(phases, func(p sizePhase) bool { return p.part != "" && !slices.Contains(o.parts, p.part) })
}

// run also returns the figures that were measured before a failure.
func (r *sizeRun) run(ctx context.Context) (_ sizeFigures, err error) {
	o := r.options
	r.forms, err = learnForms(ctx, r.binary, o.office())
	if err != nil {
		return nil, fmt.Errorf("learn how %s stores refreshed tokens: %w", r.binary, err)
	}
	first, err := peer.StartEmptyGateway(ctx, peer.Options{
		Flags: []string{"--preset", o.preset}, MemoryLimit: o.memoryMB * 1e6, Patience: sizePatience, LogDir: r.logDir,
	}, r.binary)
	if err != nil {
		return nil, err
	}
	first.Name = "node 1"
	r.cluster.add(first)
	defer func() { err = errors.Join(err, r.cluster.close()) }()
	r.office, err = peer.StartOffice(ctx, first, o.office())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.office.Close()) }()
	r.traffic = newTraffic(first.Origin, o)
	if err = r.runPhases(ctx); err == nil {
		err = errors.Join(r.judgeRefreshes(), r.inspectNodes(ctx))
	}
	r.addTables()
	figures, figuresErr := r.deriveFigures()
	return figures, errors.Join(err, figuresErr, r.traffic.verdict())
}

func (r *sizeRun) runPhases(ctx context.Context) error {
	for _, p := range r.phases() {
		if err := r.measurePhase(ctx, p); err != nil {
			return fmt.Errorf("phase %q: %w", p.name, err)
		}
	}
	return nil
}

func (r *sizeRun) generate(ctx context.Context) error {
	o := r.options
	r.generated = time.Now().Add(-o.outage)
	return generatePeople(ctx, r.cluster.nodes[0], staff.Config{
		People: o.people, Idle: o.idlePeople(), TokenLifetime: o.lifetime, Forms: r.forms, Now: r.generated,
	})
}

func (r *sizeRun) start(ctx context.Context, n *peer.Gateway) error {
	if err := n.Start(ctx); err != nil {
		return err
	}
	r.traffic.sendTo(n)
	return nil
}

func (r *sizeRun) starve(ctx context.Context) error {
	starving, cancel := context.WithTimeout(ctx, r.options.starvation)
	defer cancel()
	return errors.Join(r.cluster.nodes[0].Starve(starving), ctx.Err())
}

// catchUp waits for the refreshes that became due before the first node was ready. Each credential can be overdue only once.
func (r *sizeRun) catchUp(ctx context.Context) error {
	const toleratedDelay = time.Second
	err := awaitRefreshes(ctx, r.office, func() peer.Refreshes {
		due := func(f staff.Form) int {
			return peopleDue(r.options.people, f, min(time.Since(r.generated)-toleratedDelay, f.Interval))
		}
		return peer.Refreshes{Accounts: due(r.forms.Account) * staff.Accounts, SignIns: due(r.forms.SignIn)}
	})
	r.caughtUp = time.Now()
	r.overdue = r.office.Refreshes()
	return err
}

// judgeRefreshes fails if a refresh token was sent twice, or if the leader has not kept up with its schedule since it caught up.
func (r *sizeRun) judgeRefreshes() error {
	const toleratedDelay, minShare = 10 * time.Second, 0.9
	seen := r.office.Refreshes()
	if seen.Reused > 0 {
		return fmt.Errorf("%d refresh tokens were sent twice", seen.Reused)
	}
	due := func(f staff.Form) int {
		// The overdue credentials were refreshed late, so each interval ends with a gap in which nothing is due.
		gap := min(r.caughtUp.Sub(r.generated), f.Interval)
		elapsed := time.Since(r.caughtUp) - toleratedDelay
		if elapsed > f.Interval-gap {
			elapsed -= gap
		}
		return int(minShare * float64(peopleDue(r.options.people-r.options.leavers, f, elapsed)))
	}
	return checkRefreshes(seen, peer.Refreshes{
		Accounts: r.overdue.Accounts + due(r.forms.Account)*staff.Accounts, SignIns: r.overdue.SignIns + due(r.forms.SignIn),
	})
}

// peopleDue returns how often, among so many people, a credential of one form becomes due in the elapsed time.
func peopleDue(people int, f staff.Form, elapsed time.Duration) int {
	return int(float64(people) * max(elapsed, 0).Seconds() / f.Interval.Seconds())
}

func (r *sizeRun) join(ctx context.Context) error {
	number, role := len(r.cluster.nodes)+1, raftfsm.RoleVoter
	if number > r.options.voters() {
		role = raftfsm.RoleEdge
	}
	n, err := r.cluster.nodes[0].Join(ctx, fmt.Sprint("node ", number), role)
	if err != nil {
		return err
	}
	r.cluster.add(n)
	r.traffic.sendTo(n)
	if number == r.options.voters() {
		return r.cluster.awaitVotes(ctx)
	}
	return nil
}

func (r *sizeRun) restart(ctx context.Context) error {
	chosen := r.cluster.leader(ctx, r.cluster.nodes)
	if chosen < 0 {
		return errors.New("the cluster has no leader")
	}
	if r.options.restart == "follower" {
		chosen = (chosen + 1) % len(r.cluster.nodes)
	}
	n := r.cluster.nodes[chosen]
	r.traffic.drain(n)
	if err := n.Stop(); err != nil {
		return err
	}
	return r.start(ctx, n)
}

func (r *sizeRun) saveBackup(ctx context.Context) (err error) {
	file, err := os.CreateTemp("", "sallyport-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(file.Name())) }()
	if _, err := r.cluster.nodes[0].Admin.SaveBackup(ctx, file, backups.Verify); err != nil {
		return err
	}
	r.backupBytes = sizeOf(file.Name())
	return file.Sync()
}

// forEachLeaver returns a phase that runs do for the people with the lowest numbers.
func (r *sizeRun) forEachLeaver(do func(ctx context.Context, person int) error) func(context.Context) error {
	const parallel = 8
	return func(ctx context.Context) error {
		leavers, ctx := errgroup.WithContext(ctx)
		leavers.SetLimit(parallel)
		for person := range r.options.leavers {
			leavers.Go(func() error { return do(ctx, person) })
		}
		return leavers.Wait()
	}
}

func (r *sizeRun) deactivate(ctx context.Context, person int) error {
	return r.office.Directory.Deactivate(ctx, staff.Number(person).AccountID())
}
