package permit

import (
	"context"

	"github.com/sallyport-gateway/sallyport/node/approval"
)

// Approvals files requests for approval and spends approvals, at the leader.
type Approvals interface {
	Request(context.Context, approval.Request) (id string, err error)
	Use(context.Context, approval.Use) error
}
