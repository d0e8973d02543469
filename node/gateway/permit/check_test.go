package permit

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

func TestExternalCheckReceivesAUsersConfirmedAndUnconfirmedGroupsSeparately(t *testing.T) {
	doubts := &person.Doubts{ClaimedGroups: []string{"corp#outer"}, FormerGroups: []string{"corp#old"}}
	query := redaction.Call{User: "corp#ann", Facts: person.Facts{Groups: []string{"corp#inner"}, Doubts: doubts}}
	call := new(Authority).checkCall(new(pipeline.Request), query, "", check.Payload{})
	if !slices.Equal(call.Groups, query.Groups) || !slices.Equal(call.DoubtfulGroups, []string{"corp#outer", "corp#old"}) {
		t.Errorf("got the groups %q and the doubtful groups %q, want %q and those of %v", call.Groups, call.DoubtfulGroups, query.Groups, doubts)
	}
}
