package cluster

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A rolling upgrade works only from the previous release. A voter is outdated if it runs an earlier one, or is held at one. Nodes learn
// that by asking the voter, because its record is no evidence: after all nodes of a stopped cluster were upgraded, the records still name
// the old release. Edges are not asked, because a compromised one could otherwise keep every voter from starting.
//
// A node does not start beside an outdated voter. If the voter was unreachable then and returns later, the node keeps running and warns.
// The voter's record keeps the level down, so that no command is committed which it cannot apply. Once the level has risen, an old
// program stops at the entry that raised it.

const (
	// pathLevel returns the level of a node. Releases before 0.3.0 lack it.
	pathLevel = "/level"
	// outdatedVoterInterval is how often a running node asks the voters, while its cluster is below the level of the previous release.
	outdatedVoterInterval = 5 * time.Second
	// askVotersTimeout bounds the wait for a busy voter. The dial to one that is down fails sooner.
	askVotersTimeout = 10 * time.Second
)

// outdatedVoter is a voter with the level that it has reported, or 0 if it lacks pathLevel.
type outdatedVoter struct {
	id    string
	level uint16
}

// String names the voter and its release. The level does not tell a release from a later one that is held at it.
func (v outdatedVoter) String() string {
	if v.level < raftfsm.OldestLevel {
		return fmt.Sprintf("voter %s runs a release before %s", v.id, raftfsm.ReleaseOf(raftfsm.OldestLevel))
	}
	return fmt.Sprintf("voter %s runs %s or is held at it", v.id, raftfsm.ReleaseOf(v.level))
}

// checkVoterReleases fails if a reachable voter is outdated. It runs before Raft starts, so the operator can still start the former
// program on this data directory. known is the lowest level that members had in this node's last run.
func (pn *peerNet) checkVoterReleases(known uint16) error {
	if known >= pn.minVoterLevel {
		return nil
	}
	voter, found := pn.findOutdatedVoter()
	if !found {
		return nil
	}
	previous := raftfsm.ReleaseOf(raftfsm.ReleasedLevel)
	err := fmt.Errorf("%s, and a rolling upgrade must start from %s: finish the upgrade under %s first, "+
		"or stop every node and then upgrade them all", voter, previous, previous)
	if !pn.dataDir.HasBegun() {
		// A member tells its level only to other members, so a new node could not ask before it joined.
		return fmt.Errorf("%w; this node has already joined, so start it again afterwards, or run `sallyport node remove %s`", err, pn.id)
	}
	return err
}

// watchVoterReleases warns while an outdated voter is running.
func (pn *peerNet) watchVoterReleases() {
	for range retry.ExactTicks(pn.ctx, outdatedVoterInterval) {
		if pn.state.Read().LevelInUse() >= pn.minVoterLevel {
			return
		}
		if voter, found := pn.findOutdatedVoter(); found {
			pn.conditions.Check(health.Node, voter.id+"/release").Notice(
				fmt.Sprintf("%s: the upgrade cannot finish, and upgraded nodes refuse to restart while that voter runs", voter),
				"Stop all such voters. Then start each with this version and without compatible-with, or remove it.", 3*outdatedVoterInterval,
			)
		}
	}
}

// findOutdatedVoter asks all other voters, and returns an outdated one.
func (pn *peerNet) findOutdatedVoter() (outdatedVoter, bool) {
	ctx, cancel := context.WithTimeout(pn.ctx, askVotersTimeout)
	defer cancel()
	voters := pn.dir.OtherVoters()
	outdated := make(chan outdatedVoter, len(voters))
	var asking task.WaitGroup
	for _, id := range voters {
		asking.Go(func() {
			if level, answered := pn.askLevel(ctx, id); answered && level < pn.minVoterLevel {
				outdated <- outdatedVoter{id, level}
				cancel() // one such voter settles the question
			}
		})
	}
	asking.Wait()
	close(outdated)
	voter, found := <-outdated
	return voter, found
}

// askLevel returns the level at which a member runs now, or 0 if its release is too old to say.
func (pn *peerNet) askLevel(ctx context.Context, id string) (level uint16, answered bool) {
	level, err := ask[uint16](ctx, pn.peer, id, pathLevel, struct{}{})
	if err != nil {
		return 0, pn.lacksRoute(ctx, id, pathLevel)
	}
	return level, true
}

// lacksRoute reports whether a member says that it has no such path. An existing route refuses the method, and so does no work.
func (pn *peerNet) lacksRoute(ctx context.Context, id, path string) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+id+path, nil)
	if err != nil {
		return false
	}
	resp, err := pn.peer.RoundTrip(r)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusNotFound
}

// lowestLevel returns the lowest command level among the members, or 0 if the state has none yet.
func lowestLevel(v raftfsm.View) (level uint16) {
	for m := range v.Nodes() {
		if !m.Removed() && (level == 0 || m.Level < level) {
			level = max(m.Level, raftfsm.AnyLevel)
		}
	}
	return level
}
