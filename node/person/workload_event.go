package person

import (
	"slices"
	"strings"
)

// GitHub runs the jobs of many events on the default branch, although a stranger has started them, for example by a comment. Such a job
// has the ref and the subject of a push to that branch, and may use its protected environments. A rule that asks for one of those means
// the people who may push. So these claims count only in a rule that also reads the event, and whose author has therefore considered it.

// ClaimEvent is GitHub's claim for the event that has started a job.
const ClaimEvent = "event_name"

// IsStartedByMember reports whether only somebody with write access can have started a job. Other platforms than GitHub name no event.
func (w *Workload) IsStartedByMember() bool {
	return slices.Contains([]string{"", "push", "release", "schedule", "workflow_dispatch"}, w.Claim(ClaimEvent))
}

// MayPoseAsBranch reports whether a stranger can have started a job that runs under the name of a branch. The job of an open pull request
// has a ref and a subject of its own.
func (w *Workload) MayPoseAsBranch() bool {
	if w.IsStartedByMember() {
		return false
	}
	ref := w.Claim("ref")
	namesBranch := ref != "" && !strings.HasPrefix(ref, "refs/pull/")
	return namesBranch || w.Claim(ClaimEvent) != "pull_request"
}

// IsMisleading reports whether a rule must treat a claim as unknown because of the job's event. read names all claims that the rule reads.
func (w *Workload) IsMisleading(claim string, read []string) bool {
	standsForBranch := slices.Contains([]string{"ref", "ref_protected", "workflow_ref", "environment", ClaimSubject}, claim)
	return standsForBranch && !slices.Contains(read, ClaimEvent) && w.MayPoseAsBranch()
}
