package operations

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

func (a *API) serveListKeyrings(context.Context, *struct{}) (*wire.ListKeyring, error) {
	out := &wire.ListKeyring{Items: []*wire.Keyring{}, Authority: new(caRotation(cluster.CAStatusOf(a.Store.Read())))}
	if c, ok := a.Store.Read().Cluster(); ok {
		out.CAFingerprint = fmt.Sprintf("%x", sha256.Sum256(c.Trusted()))
	}
	for _, k := range a.Cluster.Keyrings() {
		out.Items = append(out.Items, keyring(k))
	}
	return out, nil
}

type rotateInput struct {
	Body struct {
		Keyrings []string `json:"keyrings,omitempty" maxItems:"64" nullable:"false" doc:"The default is all keyrings."`
	}
}

func (a *API) serveRotateKeys(ctx context.Context, in *rotateInput) (*struct{}, error) {
	return nil, a.AuditAndRun(
		ctx, route.Action{Method: "rotate", Kind: "keys", Name: fmt.Sprint(in.Body.Keyrings)},
		func() error { return a.Cluster.RotateKeys(ctx, in.Body.Keyrings) },
	)
}

func keyring(k keyrings.KeyringStatus) *wire.Keyring {
	out := &wire.Keyring{
		Name: k.Name, Keys: []wire.Key{}, Holders: k.Holders, Missing: k.Missing, Step: string(k.Step), Blocked: k.Blocked, Exposed: k.Exposed,
	}
	if out.Holders == nil {
		out.Holders = []string{}
	}
	for _, key := range k.Keys {
		out.Keys = append(out.Keys, wire.Key{ID: key.ID, Primary: key.Primary, Since: key.Since.UTC(), Values: key.Values})
	}
	return out
}
