package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
)

// ListKeyring is the state of the keyrings and of the CA. Do not rename it: generated clients use the name.
type ListKeyring struct {
	Items     []*Keyring  `json:"items" nullable:"false"`
	Authority *CARotation `json:"authority,omitempty"`
}

// Keyring describes a keyring. It never contains key material.
type Keyring struct {
	Name    string   `json:"name"`
	Keys    []Key    `json:"keys" nullable:"false" doc:"Oldest first."`
	Holders []string `json:"holders" nullable:"false" doc:"The nodes that hold the keyring."`
	Missing []string `json:"missing,omitempty" nullable:"false" doc:"Nodes that have yet to receive the keyring."`
	Step    string   `json:"step,omitempty" enum:",add-key,distribute,reseal,retire" doc:"The current rotation step, if any."`
	Blocked string   `json:"blocked,omitempty" doc:"Why the rotation cannot continue."`
	Exposed int      `json:"exposed,omitempty" doc:"The number of values that a removed node could have read."`
}

// Key describes one key of a keyring.
type Key struct {
	ID      uint32    `json:"id"`
	Primary bool      `json:"primary"`
	Since   time.Time `json:"since"`
	Values  int       `json:"values" doc:"The number of values sealed with this key."`
}

func (a *api) registerKeys(routes table) {
	handle(routes, operation(everyone.evenIfStale(), http.MethodGet, "/v1/keys", "listKeyrings",
		"The state of the keyrings and of the certificate authority"),
		func(context.Context, *struct{}) (*ListKeyring, error) {
			out := &ListKeyring{Items: []*Keyring{}, Authority: new(caRotation(cluster.CAStatusOf(a.Store.Read())))}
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
	rotate := operation(security, http.MethodPost, "/v1/keys/rotate", "rotateKeys",
		"Start a key rotation, which the leader continues in the background")
	rotate.DefaultStatus = http.StatusAccepted
	handleRaw(routes, rotate, func(ctx context.Context, in *rotateInput) (*struct{}, error) {
		return nil, a.auditAndRun(
			ctx, action{method: "rotate", kind: "keys", name: fmt.Sprint(in.Body.Keyrings)},
			func() error { return a.Cluster.RotateKeys(ctx, in.Body.Keyrings) },
		)
	})
}

func keyring(k keyrings.KeyringStatus) *Keyring {
	out := &Keyring{
		Name: k.Name, Keys: []Key{}, Holders: k.Holders, Missing: k.Missing, Step: string(k.Step), Blocked: k.Blocked, Exposed: k.Exposed,
	}
	if out.Holders == nil {
		out.Holders = []string{}
	}
	for _, key := range k.Keys {
		out.Keys = append(out.Keys, Key{ID: key.ID, Primary: key.Primary, Since: key.Since.UTC(), Values: key.Values})
	}
	return out
}
