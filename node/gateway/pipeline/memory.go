package pipeline

import (
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
)

// SizeOf returns about how many bytes a result has as JSON.
func SizeOf(result mcp.Object) (size int64) {
	for _, member := range result {
		size += int64(len(member.Name) + len(member.Value))
	}
	return size
}

// HeldBytes returns how many bytes of the request stay in memory until it ends: the client's body, the forms into which it has been
// rewritten, and the message for the upstream, which shares the arguments.
func (r *Request) HeldBytes() int64 {
	if r.Message == nil {
		return 0
	}
	return int64(cap(r.Client.Body) + r.copiedBytes + r.Body.Len() - len(r.Message.Arguments))
}

// AdmitLookup charges a request that has not been admitted yet, while it waits for the list that leads to its upstream. The upstream is
// empty if the request waits for several. The caller must release the admission.
func (r *Request) AdmitLookup(upstream string) (budget.Admission, error) {
	// A body larger than budget.Small is already charged through its Hold.
	return r.Payer().Admit(budget.Call{Upstream: upstream, Size: min(r.HeldBytes(), budget.Small)})
}

// SettleCharge is called before the request is sent. From then on, only HeldBytes count towards the memory budget.
func (r *Request) SettleCharge() { r.Client.Admission.Settle(r.HeldBytes()) }
