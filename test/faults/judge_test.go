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
	// givenUp is how a credential's error message ends when the cluster has abandoned its refresh, because the refreshing node reported no
	// result within one minute.
	givenUp = "did not report the result"
	// longSilence is how long a fault must last to excuse a node for missing the one-minute deadline for reporting a refresh result.
	longSilence = 50 * time.Second
)

// judge returns "" if an injected fault explains why a credential was lost, and otherwise a description of the loss. Only these faults
// count as explanations:
//
//   - The token request or its response was dropped.
//   - The node was killed, lost power or was unplugged before it had saved the response.
//   - A fault kept the node from reporting the result for nearly a minute.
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

// attributeDrops links each fault of the kind Dropped to the next refresh that lost the same user's credential. The fault drops whichever
// request of that user arrives next, so it can hit a later refresh than the test intended.
func attributeDrops(faults []injectedFault, losses []lostCredential) {
	losses = slices.SortedFunc(slices.Values(losses), func(a, b lostCredential) int { return cmp.Compare(a.at, b.at) })
	for i, h := range faults {
		first := slices.IndexFunc(losses, func(l lostCredential) bool { return l.credential.ID == h.credential && l.at >= h.from })
		if h.Kind == Dropped && first >= 0 {
			faults[i].attempt = losses[first].credential.attempt()
		}
	}
}

// times formats when the refresh attempt reached each of its steps, for failure messages.
func (w attemptTrace) times() string {
	var out []string
	for _, step := range []Step{StepBegin, StepBegun, StepMarked, StepAnswered, StepKept, StepDone} {
		if at, ok := w.at[step]; ok {
			out = append(out, fmt.Sprintf("%s %.3fs", step, at.Seconds()))
		}
	}
	return strings.Join(out, ", ")
}

// undelivered lists the new refresh tokens that a node saved to disk just before a fault, and that the cluster then never used. It skips
// credentials that were lost afterwards. Call it only after every credential has been refreshed once more.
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

// deliveredLate counts the refreshes whose result was kept although their node lost leadership midway. A later use of the new refresh token
// proves that the result was kept.
func deliveredLate(faults []injectedFault, presented func(string) int) (n int) {
	for _, h := range faults {
		if h.deposed && h.next != "" && h.Kind != Lost && presented(h.next) > 0 {
			n++
		}
	}
	return n
}

// scaleMinimum takes the number of faults or refreshes required of a four-minute run, and scales it to a run of the given length. Shorter
// runs are meant for busy machines, so their requirement is also halved.
func scaleMinimum(of int, length time.Duration) int {
	part := float64(of) * length.Minutes() / 4
	if length < 4*time.Minute {
		part /= 2
	}
	return int(part)
}
