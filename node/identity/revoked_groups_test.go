package identity

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGroupsClaimedBeforeARevocationCanDenyButNotGrantAccess(t *testing.T) {
	s, now := statetest.New(t, gateway), time.Now()
	corp := raftfsm.IdentityProvider{Name: "corp", Issuer: login, GroupsClaim: "groups"}
	s.Must(
		&raftfsm.PutIdentityProvider{Provider: corp},
		&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", Groups: []string{"outer"}, GroupsTime: now.UnixMilli()}},
		&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: ann}},
	)
	if facts := FactsOf(s.Read(), ann, now); len(facts.Groups) > 0 || facts.GroupsUnknown == "" {
		t.Errorf("without SCIM the groups are %q, want them unknown", facts.Groups)
	}
	corp.ProvisioningHash = make([]byte, 32)
	s.Must(
		&raftfsm.PutIdentityProvider{Provider: corp},
		&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", User: ann, Active: true}},
		&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "inner"}},
	)
	if facts := FactsOf(s.Read(), ann, now); len(facts.Groups) > 0 || !strings.Contains(summarize(facts), "corp#outer") {
		t.Errorf("under SCIM the facts are %q with the groups %q, want corp#outer only as a doubt", summarize(facts), facts.Groups)
	}
}
