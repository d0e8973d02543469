package tokens

import (
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkSuspension refuses a suspension before it is pushed to the nodes, if the cluster could not commit it.
func checkSuspension(v raftfsm.View, in wire.RevocationRequest) error {
	switch {
	case !in.Suspend:
		return nil
	case in.Kind != string(raftfsm.RevokeUser):
		return huma.Error422UnprocessableEntity("suspend applies only to users: omit it for kind " + in.Kind)
	case !v.Has(raftfsm.FeatureSuspension):
		return huma.Error409Conflict(raftfsm.FeatureSuspension.Refusal("suspending a user") +
			". Until then, deactivate the user at the identity provider and run `sallyport revoke user`")
	}
	return nil
}

// suspendedUser describes what suspending an id ends.
func suspendedUser(v raftfsm.View, id string) string {
	return fmt.Sprintf("the access of user %s until `sallyport admit user '%s'`", lookup.DescribeUser(v, id), id)
}
