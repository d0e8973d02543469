package reports

import (
	"slices"
	"time"
)

// The model allows the gateway these delays. Each is the manual's figure with one more round of the job concerned.
const (
	failingStreak    = 5 // calls in a row at one node
	idleAfter        = 15 * time.Minute
	noticeIdle       = idleAfter + time.Minute
	noticeFailure    = 20 * time.Second // until a probe follows a failed call
	noticeRepair     = 50 * time.Second
	noticeIdleRepair = 5*time.Minute + 10*time.Second
	copyDelay        = 2 * time.Second // until a record is on another voter
	announceFailure  = 3 * 30 * time.Second
	announceRecovery = 5 * 30 * time.Second
)

// call is a call that a client has made.
type call struct {
	time    time.Time
	node    *node
	tool    string
	outcome outcome
}

// isRemembered reports whether the process that has served the call still runs. Metrics and states are lost with it, and usage is not.
func (c call) isRemembered() bool { return c.node.isUp() && c.time.After(c.node.started) }

// truth is what has happened to one server. Its methods say what the gateway may report about that.
type truth struct {
	*mcpServer
	calls           []call
	added           time.Time
	broke, repaired time.Time // of the latest outage
}

func (s *truth) isBroken() bool { return s.broke.After(s.repaired) }

// remembered returns the calls with one of the given outcomes that running nodes have served since a time.
func (s *truth) remembered(since time.Time, outcomes ...outcome) []call {
	return slices.DeleteFunc(slices.Clone(s.calls), func(c call) bool {
		return !c.isRemembered() || c.time.Before(since) || !slices.Contains(outcomes, c.outcome)
	})
}

// witnessed returns when a running node had first seen enough failed calls in the latest outage.
func (s *truth) witnessed() (at time.Time, ok bool) {
	failures := map[*node]int{}
	for _, failed := range s.remembered(s.broke, serverError) {
		failures[failed.node]++
		if failures[failed.node] == failingStreak {
			return failed.time, true
		}
	}
	return time.Time{}, false
}

// failingFor returns for how long the gateway must have known of the present outage. The result is negative if it need not know yet.
func (s *truth) failingFor(c *cluster) time.Duration {
	if !s.isBroken() {
		return -1
	}
	if at, ok := s.witnessed(); ok {
		return time.Since(at)
	}
	// A few failed calls may leave a warning. And without gossip, no node takes over the probes of one that is down.
	if len(s.remembered(s.broke, serverError)) > 0 || !c.isWhole() {
		return -1
	}
	return min(time.Since(s.broke), time.Since(c.changed)) - noticeIdle
}

// workingFor is like failingFor, for the end of the latest outage.
func (s *truth) workingFor() time.Duration {
	switch {
	case s.isBroken():
		return -1
	case s.repaired.Sub(s.added) >= idleAfter:
		return time.Since(s.repaired) - noticeIdleRepair
	}
	return time.Since(s.repaired) - noticeRepair
}

// mayHaveEscapedProbes reports whether an outage has ended that no probe need have seen. Only a call can then show that it is over.
func (s *truth) mayHaveEscapedProbes() bool {
	failed := s.remembered(s.broke, serverError)
	return !s.broke.IsZero() && (len(failed) == 0 || s.repaired.Sub(failed[0].time) < noticeFailure)
}

// allowedStates returns the states that are true of the server, or nil while a change may still be unnoticed. "unknown" is allowed only
// where the running nodes lack evidence, so that a gateway which never knows anything does not pass.
func (s *truth) allowedStates(c *cluster) []string {
	answered := s.remembered(s.repaired, succeeded, toolError)
	switch {
	case s.failingFor(c) >= 0:
		return []string{"failing"}
	case s.isBroken() && len(s.remembered(s.broke, serverError)) > 0:
		return []string{"failing", "warning"}
	case s.workingFor() < 0:
		return nil
	case len(answered) > 0 && time.Since(answered[len(answered)-1].time) < idleAfter:
		// A probe of another node may have noticed the repair after the last call.
		if time.Since(answered[len(answered)-1].time) > s.workingFor() {
			return []string{"ok", "reachable"}
		}
		return []string{"ok"}
	case len(answered) == 0 && s.mayHaveEscapedProbes(): // a failure may still be the latest evidence
		return []string{"ok", "reachable", "unknown", "warning"}
	}
	return []string{"ok", "reachable", "unknown"}
}

// figures are the columns Calls, Denied and Failed of a table of usage.
type figures [3]int

// usage counts all calls, under the name SERVER and under each SERVER/TOOL.
func (s *truth) usage() map[string]figures {
	rows := map[string]figures{}
	for _, c := range s.calls {
		for _, name := range []string{s.name, s.name + "/" + c.tool} {
			f := rows[name]
			f[0]++
			switch c.outcome {
			case denied:
				f[1]++
			case toolError, serverError:
				f[2]++
			}
			rows[name] = f
		}
	}
	return rows
}
