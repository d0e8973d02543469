package api

import (
	"context"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// admitPod lets a Kubernetes pod join again after it was blocked as compromised.
func (a *api) admitPod(ctx context.Context, c route.Action) error {
	view := a.Store.Read()
	if !view.PodBarred(c.Name) {
		return huma.Error404NotFound(fmt.Sprintf("pod %s is not barred", c.Name))
	}
	for m := range view.Nodes() {
		if m.BarredPod != c.Name {
			continue
		}
		if _, err := a.Commit(ctx, c, &raftfsm.BarPod{Node: m.ID}); err != nil {
			return err
		}
	}
	return nil
}
