package aggregate

import (
	"crypto/sha256"
	"fmt"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxVerdictsBytes = 32 << 20

// effect is what the changes of the configuration since a fetch mean for its listing.
type effect int

const (
	noEffect      effect = iota
	listDiffers          // the policies show other items
	effectUnknown        // only a new fetch can tell
)

// newBasis returns the basis, so far without verdicts, for a listing that is made under a view of the state.
func (l loader) newBasis(view raftfsm.View, u *raftfsm.Upstream) *catalog.Basis {
	sum, query := sha256.New(), l.req.RedactionQuery()
	query.Upstream, query.AnyTool = u.Name, true
	for r := range view.Redactions() {
		if !r.Arguments && query.IsSelectedBy(r.Agents, r.Groups, r.Upstreams, r.Tools) {
			fmt.Fprintf(sum, "%q %d\n", r.Name, r.ModifyIndex)
		}
	}
	if u.Pin {
		for tool := range view.Tools(u.Name) {
			fmt.Fprintf(sum, "%q %x %x\n", tool.Name, tool.Digest, tool.Approved)
		}
	}
	basis := &catalog.Basis{Rules: catalog.Digest(sum.Sum(nil))}
	basis.Confirm(view, u)
	return basis
}

// storeVerdicts keeps verdicts under their hash, and returns that.
func (a *Aggregate) storeVerdicts(verdicts []filter.Verdict) catalog.Digest {
	const overhead, overheadEach = 256, 16
	sum, size := sha256.New(), overhead
	for _, v := range verdicts {
		n, _ := fmt.Fprintf(sum, "%q\n", v)
		size += n + overheadEach
	}
	digest := catalog.Digest(sum.Sum(nil))
	if size <= maxVerdictsBytes/16 { // more would evict the verdicts of other upstreams
		a.verdicts.PutSized(digest, verdicts, size, 0)
	}
	return digest
}

// reconsider compares a listing's basis with the current configuration, without a request to the upstream. With listDiffers, it also
// returns the basis that a new listing of the same items would have.
func (l loader) reconsider(u *raftfsm.Upstream, basis *catalog.Basis) (effect, *catalog.Basis) {
	if basis.IsConfirmed() {
		return noEffect, nil
	}
	version, view := l.filters.Policies.Decider.Current()
	req, err := l.filters.Policies.Refresh(l.req)
	earlier, isKnown := l.verdicts.Get(basis.Verdicts)
	current := l.newBasis(view, u)
	if err != nil || !isKnown || current.Rules != basis.Rules {
		return effectUnknown, nil
	}
	req.Policies = version
	member, _ := mcp.IsList(l.method)
	verdicts, differs := make([]filter.Verdict, len(earlier)), false
	for i, v := range earlier {
		verdicts[i] = l.filters.Reconsider(req, u, member, v)
		differs = differs || verdicts[i] != v
	}
	if differs {
		current.Verdicts = l.storeVerdicts(verdicts)
		return listDiffers, current
	}
	basis.Confirm(view, u)
	return noEffect, nil
}

// stored returns the state of an upstream's listing, without the listing if the configuration may have changed what it should contain.
func (l loader) stored(u *raftfsm.Upstream) catalog.State {
	state := l.listings.State(l.key(u))
	if state.Listing != nil {
		if e, _ := l.reconsider(u, state.Basis); e != noEffect {
			state.Listing, state.Basis, state.IsCurrent = nil, nil, false
		}
	}
	return state
}
