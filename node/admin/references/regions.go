package references

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// regionNotes says if no node may contact an upstream. It is only a note, because pipelines add a region's servers before its nodes.
func regionNotes(v raftfsm.View, r manifest.Resource) []Warning {
	u, isUpstream := r.(*manifest.Upstream)
	if !isUpstream || len(u.Spec.Regions) == 0 {
		return nil
	}
	for n := range v.Nodes() {
		if slices.Contains(u.Spec.Regions, n.Region) {
			return nil
		}
	}
	return []Warning{{
		Kind: manifest.KindUpstream, Name: u.Metadata.Name, Pointer: "/spec/regions", IsNote: true,
		Message: "the cluster has no node in " + strings.Join(u.Spec.Regions, " or ") + ", so calls to the server fail until one joins",
	}}
}
