//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// RefreshRun is a cluster of voters that refreshes the single-use tokens of many users, while faults hit chosen steps of the refreshes.
type RefreshRun struct {
	Settings
	*Cluster
	users   int
	clock   clock
	hub     *hub
	steps   *steps
	people  *people
	watcher *watcher
	placer  *placer
	dropped []lostCredential // These accounts were lost through edits of the upstream.

	connected, settled time.Duration // These measure how long it took to connect all users, and for all refreshes to finish.
	began              time.Duration // The phase with faults began at this time.
}

const (
	// accessLifetime is the lifetime of access tokens during the faults, and restLifetime the lifetime afterwards.
	accessLifetime = 18 * time.Second
	restLifetime   = time.Hour
)

// NewRefreshRun prepares a run with the given number of users.
func NewRefreshRun(s Settings, users int) (*RefreshRun, error) {
	c, err := NewCluster(s.Dir, s.Program, s.Voters, 0)
	if err != nil {
		return nil, err
	}
	r := &RefreshRun{Settings: s, Cluster: c, users: users, clock: clock{time.Now()}}
	r.steps, err = listenSteps(filepath.Join(s.Dir, "steps.sock"), r.clock)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	r.hub, err = startHub(c.Network.Host(), accessLifetime, r.clock)
	if err != nil {
		return nil, errors.Join(err, r.steps.close(), c.Close())
	}
	r.people = newPeople(c, r.hub, users)
	for _, n := range c.Nodes {
		n.env = append(n.env, stepsVariable+"="+r.steps.path)
	}
	r.placer = &placer{
		calm:    func() bool { return r.watcher.isCalm() },
		cluster: c, nemesis: newNemesis(c, r.clock, s.Say), steps: r.steps, as: r.hub.as, clock: r.clock, say: s.Say, missed: NewTally(),
	}
	return r, nil
}

// Form starts the cluster, and waits until every user has connected an account at the upstream.
func (r *RefreshRun) Form(ctx context.Context) error {
	if err := r.Cluster.Form(ctx); err != nil {
		return err
	}
	if err := r.hub.configure(ctx, r.Cluster); err != nil {
		return err
	}
	// The users need this policy, because they can connect an account only at an upstream that they are permitted to use.
	const cedar = `permit (principal is User, action, resource);`
	if err := r.Cluster.put(ctx, "policies", "Policy", "users", object{"cedar": cedar}); err != nil {
		return err
	}
	begins := r.clock.now()
	for _, name := range r.people.names {
		r.people.connect(ctx, name)
	}
	r.watcher = newWatcher(r.Cluster, r.clock, r.users, func(user string) { r.people.connect(ctx, user) })
	err := r.await(ctx, "all users to be connected", func(ctx context.Context) error {
		if n := r.people.connections(); n < r.users {
			return fmt.Errorf("%d of %d: %s", n, r.users, r.people.trouble)
		}
		return nil
	})
	r.connected = r.clock.now() - begins
	return err
}

// kinds returns the faults that this machine can inject.
func (r *RefreshRun) kinds() []Kind {
	possible := slices.Concat([]Kind{Kill, Pause, Transfer, Lost, Limited, Dropped, Forgotten}, r.Network.Kinds(), r.Disks.Kinds())
	if len(r.Kinds) == 0 {
		return possible
	}
	return slices.DeleteFunc(possible, func(k Kind) bool { return !slices.Contains(r.Kinds, k) })
}

// Do injects faults for the length of the run, while users reconnect the accounts that are lost. It then makes and undoes mistaken edits of
// the upstream, and waits for all refreshes to finish.
func (r *RefreshRun) Do(ctx context.Context) error {
	looking, stop := context.WithCancel(ctx)
	var busy sync.WaitGroup
	busy.Go(func() { r.watcher.run(looking) })
	r.began = r.clock.now()
	during, end := context.WithTimeout(ctx, r.Length+patience)
	// The faults continue beyond r.Length until there have been enough of them, which takes longer on a busy machine.
	busy.Go(func() {
		defer end()
		wait(during, r.Length)
		for during.Err() == nil && r.checkCoverage() != nil {
			wait(during, time.Second)
		}
	})
	r.placer.run(during, planPlacedFaults(r.Seed, r.kinds()))
	r.Say("%7.1fs all faults have ended", r.clock.now().Seconds())
	stop()
	busy.Wait()
	if err := r.editAndUndo(ctx); err != nil {
		return err
	}
	return r.awaitSettled(ctx)
}

// checkCoverage fails while the run has had too few faults and refreshes to be meaningful.
func (r *RefreshRun) checkCoverage() error {
	if len(r.Kinds) > 0 {
		return nil
	}
	if n, least := len(r.placer.faults()), scaleMinimum(100, r.Length); n < least {
		return fmt.Errorf("only %d faults, want %d", n, least)
	}
	if n, least := r.hub.recorder.countTokens(), scaleMinimum(10*r.users, r.Length); n < least {
		return fmt.Errorf("only %d refreshes, want %d", n, least)
	}
	if deliveredLate(r.placer.faults(), r.hub.recorder.timesPresented) == 0 {
		return errors.New("no deposed leader delivered a refresh result, so that case was not tested")
	}
	return nil
}

// awaitSettled makes the authorization server issue long-lived tokens, and waits until every credential has one and no
// refresh is in flight.
func (r *RefreshRun) awaitSettled(ctx context.Context) error {
	r.hub.as.setLifetime(restLifetime)
	ended := r.clock.now()
	defer func() { r.settled = r.clock.now() - ended }()
	return r.watcher.awaitSettled(ctx)
}

// Verify records a failure for each reused refresh token, each lost account that no fault explains, each token response that was saved but
// never used, and each crash of a node.
func (r *RefreshRun) Verify() {
	for _, times := range r.hub.recorder.listReused() {
		r.Findings.Add("presented twice", "a %s: %+v", times[0].Kind, times)
	}
	faults := r.placer.faults()
	attributeDrops(faults, r.watcher.losses())
	for _, l := range r.watcher.losses() {
		w, _ := r.steps.traceOf(l.credential.attempt())
		if problem := judge(l, w, faults); problem != "" {
			r.Findings.Add("lost without a reason", "%s", problem)
		}
	}
	r.Findings.All("kept and not delivered", undelivered(faults, append(r.watcher.losses(), r.dropped...), r.hub.recorder.timesPresented))
	for _, n := range r.Nodes {
		r.Findings.All("node fell over", n.findCrashes())
	}
}

// Close stops the cluster and the test's servers.
func (r *RefreshRun) Close() error {
	err := r.Cluster.Close()
	if r.people != nil {
		r.people.close()
	}
	return errors.Join(err, r.steps.close(), r.hub.close())
}
