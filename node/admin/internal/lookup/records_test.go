package lookup

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestTokenEndpointOutageIsNoSharedCredentialToRepairWhereUsersHaveAccounts(t *testing.T) {
	for _, test := range []struct {
		grant  raftfsm.Grant
		reason raftfsm.FailureReason
		want   string
	}{
		{raftfsm.GrantAuthorizationCode, raftfsm.FailureAnswer, ""},
		{raftfsm.GrantTokenExchange, raftfsm.FailureUnreachable, ""},
		{raftfsm.GrantAuthorizationCode, raftfsm.FailureClient, wire.NeedsOperator},
		{raftfsm.GrantClientCredentials, raftfsm.FailureAnswer, wire.NeedsOperator},
	} {
		c := &raftfsm.Credential{Subject: raftfsm.SubjectGateway, State: raftfsm.CredentialEmpty, Grant: test.grant, FailureReason: test.reason}
		if got := RepairedBy(c, 0); got != test.want {
			t.Errorf("the failure %q with the grant %s is repaired by %q, want %q", test.reason, test.grant, got, test.want)
		}
	}
}
