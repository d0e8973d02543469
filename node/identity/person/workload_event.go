package person

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
)

// GitHub runs the jobs of many events on the default branch, although a stranger has started them, for example by a comment. Such a job
// has the ref and the subject of a push to that branch, and may use its protected environments. A rule that asks for one of those means
// the people who may push. So these claims count only in a rule that also reads the event, and whose author has therefore considered it.

// IsStartedByMember reports whether only somebody with write access can have started a job. Other platforms than GitHub name no event.
func (w *Workload) IsStartedByMember() bool {
	return slices.Contains([]string{"", "push", "release", "schedule", "workflow_dispatch"}, w.Claim(workloadclaim.Event))
}

// MayPoseAsBranch reports whether a stranger can have started a job that runs under the name of a branch. The job of an open pull request
// has a ref and a subject of its own.
func (w *Workload) MayPoseAsBranch() bool {
	if w.IsStartedByMember() {
		return false
	}
	ref := w.Claim("ref")
	namesBranch := ref != "" && !strings.HasPrefix(ref, "refs/pull/")
	return namesBranch || w.Claim(workloadclaim.Event) != "pull_request"
}

// IsMisleading reports whether a rule must treat a claim as unknown because of the job's event. read names all claims that the rule reads.
func (w *Workload) IsMisleading(claim string, read []string) bool {
	standsForBranch := slices.Contains([]string{"ref", "ref_protected", "workflow_ref", "environment", workloadclaim.Subject}, claim)
	return standsForBranch && !slices.Contains(read, workloadclaim.Event) && w.MayPoseAsBranch()
}
