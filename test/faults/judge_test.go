//go:build faults

package faults

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// givenUp is the end of a credential's problem text when the refreshing node has reported no result within one minute.
	givenUp = "did not report the result"
	// longSilence is the shortest outage of a node that can explain a missed deadline.
	longSilence = 50 * time.Second
)

// judge returns "" if a fault explains why a credential is not active, and otherwise a description of the loss. An outcome may be unknown
// only if the node or the response was lost between BeginRefresh and storing the response, or if the node could not deliver it for nearly a
// minute. A short pause or a change of leader explains nothing.
func judge(l lostCredential, w attemptTrace, faults []injectedFault) string {
	c := l.credential
	if c.State != "uncertain" {
		return fmt.Sprintf("%s is %s since %.1fs: %s", c.ID, c.State, l.at.Seconds(), c.Problem)
	}
	if c.Attempt == nil {
		return fmt.Sprintf("%s is uncertain since %.1fs without an attempt: %s", c.ID, l.at.Seconds(), c.Problem)
	}
	late := strings.HasSuffix(c.Problem, givenUp)
	from, to := w.at[StepBegun], l.at
	if at, ok := w.at[StepKept]; ok && !late {
		to = at
	}
	explains := func(h injectedFault) bool {
		if h.Kind == Lost || h.Kind == Dropped {
			return h.attempt == c.Attempt.ID
		}
		if h.node != c.Attempt.Node || h.from > to || (h.to != 0 && h.to < from) {
			return false
		}
		if late {
			return h.to == 0 || h.to-h.from >= longSilence
		}
		return h.Kind == Kill || h.Kind == Power || h.Kind == Unplug
	}
	if slices.ContainsFunc(faults, explains) {
		return ""
	}
	return fmt.Sprintf("%s is uncertain since %.1fs, and nothing happened to attempt %s of %s, which was at %s: %s",
		c.ID, l.at.Seconds(), c.Attempt.ID, c.Attempt.Node, w.times(), c.Problem)
}

// attributeDrops assigns each dropped connection to the refresh attempt that it hit. The server drops the user's next request, which
// belongs to a later attempt if the gateway never sent the attempt for which the fault was set up.
func attributeDrops(faults []injectedFault, losses []lostCredential) {
	losses = slices.SortedFunc(slices.Values(losses), func(a, b lostCredential) int { return cmp.Compare(a.at, b.at) })
	for i, h := range faults {
		first := slices.IndexFunc(losses, func(l lostCredential) bool { return l.credential.ID == h.credential && l.at >= h.from })
		if h.Kind == Dropped && first >= 0 {
			faults[i].attempt = losses[first].credential.attempt()
		}
	}
}

// times formats the times at which the attempt reached its steps.
func (w attemptTrace) times() string {
	var out []string
	for _, step := range []Step{StepBegin, StepBegun, StepMarked, StepAnswered, StepKept, StepDone} {
		if at, ok := w.at[step]; ok {
			out = append(out, fmt.Sprintf("%s %.3fs", step, at.Seconds()))
		}
	}
	return strings.Join(out, ", ")
}

// undelivered lists the responses that were on disk when a fault hit, and whose new refresh token was never used. Call it after every
// credential has been refreshed once more. It skips credentials that were lost later, because a token that was marked but not sent is never
// used either.
func undelivered(faults []injectedFault, losses []lostCredential, presented func(string) int) (found []string) {
	for _, h := range faults {
		lostLater := slices.ContainsFunc(losses, func(l lostCredential) bool { return l.credential.ID == h.credential && l.at >= h.from })
		if h.Place == AtKept && h.next != "" && !lostLater && presented(h.next) == 0 {
			found = append(
				found,
				fmt.Sprintf("%s of %s on %s at %.1fs: what attempt %s brought is lost", h.Placed, h.credential, h.node, h.from.Seconds(), h.attempt),
			)
		}
	}
	return found
}

// deliveredLate counts the attempts that continued under another leader and whose new token was used.
func deliveredLate(faults []injectedFault, presented func(string) int) (n int) {
	for _, h := range faults {
		if h.deposed && h.next != "" && h.Kind != Lost && presented(h.next) > 0 {
			n++
		}
	}
	return n
}

// scaleMinimum scales a minimum count for a four-minute run to another length. Shorter runs are meant for busy machines and need only half.
func scaleMinimum(of int, length time.Duration) int {
	part := float64(of) * length.Minutes() / 4
	if length < 4*time.Minute {
		part /= 2
	}
	return int(part)
}
