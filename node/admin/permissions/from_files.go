package permissions

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// warnOfRestoredPermits says that a pipeline will undo the edits of a withdrawal, and how to avoid that.
func (in Inspector) warnOfRestoredPermits(p *Plan) {
	p.preview.FromFiles = slices.DeleteFunc(p.policies(), func(name string) bool { return !in.mayComeFromFiles(name) })
	if len(p.preview.FromFiles) == 0 {
		return
	}
	remedy := "make the same change in its files"
	if _, hasUpstream := in.View.Upstream(p.target.upstream); hasUpstream && in.Team == nil {
		remedy += ", or add only an exception instead (--exception)"
	}
	addCaveat(&p.preview, "If a pipeline applies "+describePolicies(p.preview.FromFiles)+", its next run restores the permit: "+remedy+".")
}

// mayComeFromFiles reads the history too, because a policy is still in its file after an edit by hand has marked it.
func (in Inspector) mayComeFromFiles(name string) bool {
	if !in.View.Has(raftfsm.FeatureEditsByHand) {
		return !generatedName.MatchString(name)
	}
	stored, exists := in.View.Policy(name)
	if !exists {
		return false
	}
	if !stored.ByHand {
		return true
	}
	isOriginKnown := stored.CreateIndex == stored.ModifyIndex // otherwise the history must reach back to a creation
	for edit, revision := range in.View.HistoryOf(string(manifest.KindPolicy), name) {
		isCreation := len(edit.Before) == 0 && len(edit.After) > 0
		isDeletion := len(edit.Before) > 0 && len(edit.After) == 0
		isWriteFromFiles := !revision.ByHand && !edit.Implied && !isDeletion
		if isWriteFromFiles || edit.LeavesFiles {
			return true
		}
		isOriginKnown = isOriginKnown || isCreation
	}
	return !isOriginKnown
}
