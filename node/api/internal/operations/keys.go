package operations

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *API) registerKeys(routes route.Table) {
	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/keys", "listKeyrings",
		"The state of the keyrings and of the certificate authority"),
		func(context.Context, *struct{}) (*wire.ListKeyring, error) {
			out := &wire.ListKeyring{Items: []*wire.Keyring{}, Authority: new(caRotation(cluster.CAStatusOf(a.Store.Read())))}
			for _, k := range a.Cluster.Keyrings() {
				out.Items = append(out.Items, keyring(k))
			}
			return out, nil
		})

	type rotateInput struct {
		Body struct {
			Keyrings []string `json:"keyrings,omitempty" maxItems:"64" nullable:"false" doc:"The default is all keyrings."`
		}
	}
	rotate := route.Operation(route.Security, http.MethodPost, "/v1/keys/rotate", "rotateKeys",
		"Start a key rotation, which the leader continues in the background")
	rotate.DefaultStatus = http.StatusAccepted
	route.HandleRaw(routes, rotate, func(ctx context.Context, in *rotateInput) (*struct{}, error) {
		return nil, a.AuditAndRun(
			ctx, route.Action{Method: "rotate", Kind: "keys", Name: fmt.Sprint(in.Body.Keyrings)},
			func() error { return a.Cluster.RotateKeys(ctx, in.Body.Keyrings) },
		)
	})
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
