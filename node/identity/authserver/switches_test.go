package authserver

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDisabledDocumentsRefuseOnlyNewSignIns(t *testing.T) {
	f := newFixture(t)
	earlier := f.redeem(f.approve(nil), nil)
	f.settings(func(s *raftfsm.Settings) { s.NoClientDocuments = true })
	if _, err := f.Authorize(t.Context(), authorizeQuery(nil)); err == nil || !strings.Contains(err.Error(), "sallyport connect") {
		t.Errorf("Authorize = %v, want a refusal with the remedy", err)
	}
	f.accessToken(f.renew(earlier.RefreshToken, nil))
}

// A holder of the refresh token could otherwise keep the authorization until the record of its revocation is purged.
func TestRefusedRefreshDoesNotExtendARevokedAuthorization(t *testing.T) {
	f := newFixture(t)
	got := f.redeem(f.approve(nil), nil)
	before, _ := AuthorizationOfRefreshToken(f.store.Read(), got.RefreshToken)
	for _, c := range []raftfsm.Command{
		&raftfsm.Revoke{Time: f.millis(), Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeAgent, Subject: raftfsm.AgentInteractive}},
		&raftfsm.DeleteAgent{Time: f.millis(), Name: raftfsm.AgentInteractive, RevocationID: "rv-deletion"},
	} {
		if _, err := f.store.Apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	f.wait(time.Hour)
	f.renew(got.RefreshToken, nil).wants(t, invalidGrant)
	if after, _ := f.store.Read().Authorization(before.ID); after.ExpireTime != before.ExpireTime {
		t.Errorf("the authorization expires at %d, want still %d", after.ExpireTime, before.ExpireTime)
	}
}
