package operations

import (
	"context"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

type rotateCAInput struct {
	Force bool `query:"force" doc:"Switch even though clients may still trust only the old CA."`
}

func (a *API) serveRotateCA(ctx context.Context, in *rotateCAInput) (*wire.CARotation, error) {
	out := &wire.CARotation{}
	what := route.Action{Method: "rotate", Kind: "ca"}
	if in.Force {
		what.Reason = "forced"
	}
	err := a.AuditAndRun(ctx, what, func() error {
		step, err := a.Cluster.RotateCA(ctx, in.Force)
		status := cluster.CAStatusOf(a.Store.Read())
		status.Step = step
		*out = caRotation(status)
		if step == cluster.CASettled {
			out.Next = "the old CA is no longer trusted: remove its certificate from clients"
		}
		return err
	})
	return out, err
}

func caRotation(s cluster.CAStatus) wire.CARotation {
	out := wire.CARotation{Step: string(s.Step), NotBefore: s.NotBefore, Waiting: s.Waiting}
	const command = "run `sallyport keys rotate ca`"
	switch {
	case s.Step == cluster.CASettled:
		out.Next = "no rotation is in progress"
	case s.Step == cluster.CAAnnounced:
		out.Next = "give clients the new ca.pem of a data directory, then " + command + " after " + s.NotBefore.Format(time.RFC3339) +
			", or earlier with --force"
	case len(s.Waiting) > 0:
		out.Next = "the new CA is in use: wait for nodes to renew their certificates (" + strings.Join(s.Waiting, ", ") + "), then " + command
	default:
		out.Next = "the new CA is in use: " + command + " to stop trusting the old one"
	}
	return out
}
