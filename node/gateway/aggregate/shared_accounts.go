package aggregate

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// accountVersion changes when a shared account is connected, replaced or lost, but not when it is refreshed.
type accountVersion struct {
	id    string
	state raftfsm.CredentialState
	since uint64
}

func sharedAccountVersions(view raftfsm.View) (versions []accountVersion) {
	for c := range view.CredentialsOf(raftfsm.SubjectAccount) {
		versions = append(versions, accountVersion{c.ID, c.State, c.SameAccountSince()})
	}
	return versions
}

// awaitOtherSharedAccounts returns when the shared accounts differ from those in view, or ctx ends. It waits through refreshes, which
// would otherwise make every listening client compare its lists.
func (a *Aggregate) awaitOtherSharedAccounts(ctx context.Context, view raftfsm.View) {
	before := sharedAccountVersions(view)
	for view.WatchSharedAccounts().Wait(ctx) == nil {
		view = a.state.Read()
		if !slices.Equal(before, sharedAccountVersions(view)) {
			return
		}
	}
}
