package operations

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ownTokenRisks reports the guards that people can get round with a token of their own.
func ownTokenRisks(v raftfsm.View) (risks []wire.Risk) {
	for _, g := range references.OwnTokenGaps(v) {
		risks = append(risks, wire.Risk{
			Kind: "guard", Subject: wire.ResourceName{Kind: g.Kind, Name: g.Name}.String(),
			Message: "this " + g.Kind.Noun() + " " + g.Problem(), Remedy: "To cover those tokens, " + g.Remedy() + ".",
		})
	}
	return risks
}
