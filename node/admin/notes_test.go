package admin

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestInformationalWarningsDoNotFailAChangeInStrictMode(t *testing.T) {
	b := newBench(t)
	answer := b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"strict":true,`,
		document("/v1/upstreams/u", keyedUpstream),
		document("/v1/policies/p", `{"cedar":"permit (principal, action, resource) when { context.arguments has n };"}`),
		document("/v1/redactions/r", `{"tools":["u/t"],"classes":["email"]}`)))
	for _, item := range answer.Items[1:] {
		if len(item.Warnings) != 1 || len(item.Notes) != 1 {
			t.Errorf("%s has the warnings %q and the notes %q, want one warning that is a note", item, item.Warnings, item.Notes)
		}
	}
}
