package tokens

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxFollowed is the number of recent revocations whose progress a node can report.
const maxFollowed = 256

// followed is a revocation that this node accepted, kept so that clients can poll its progress.
type followed struct {
	revoker.Ended
	kind        raftfsm.SubjectKind
	description string
	leftovers   []wire.Leftover
}

type progressInput struct {
	ID     string `path:"id" maxLength:"64"`
	Origin string `query:"origin" maxLength:"63" doc:"The origin in the revocation's response. The default is this node."`
}

func (a *API) serveGetRevocationProgress(ctx context.Context, in *progressInput) (*wire.RevocationAnswer, error) {
	r, ok := a.followed.Get(in.ID)
	if !ok || r.Again == nil || !route.Caller(ctx).MaySeeRevocation(r.kind) {
		return nil, huma.Error404NotFound(
			"the progress of this revocation is not known: only its origin keeps it, briefly. Revoke again to have every node confirm",
		)
	}
	r.Progress = r.Again(ctx)
	if r.State == revocation.StateRejected {
		return nil, huma.Error404NotFound("nothing was revoked: " + r.Reason)
	}
	return a.revocationAnswer(r), nil
}
