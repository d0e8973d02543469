package admins

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdminRoleCanBeGivenToAUserDirectlyOrThroughAGroup(t *testing.T) {
	now := time.Now()
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	for _, c := range []struct {
		name, owner string
		scim        bool
		groupsTime  int64
		want        string
	}{
		{"by subject", "user:ada", false, 0, "owner"},
		{"by claim", "group:claimed", false, ago(59 * time.Minute), "owner"},
		{"old claim", "group:claimed", false, ago(61 * time.Minute), "more than an hour ago"},
		{"no claim", "group:claimed", false, 0, "groups are unknown: left out"},
		{"a group is no person", "user:claimed", false, ago(0), "add user:ada"},
		{"by SCIM id", "group:g1", true, 0, "owner"},
		{"by external id", "group:ext", true, 0, "owner"},
		{"not by name", "group:Admins", true, 0, "add user:ada"},
		{"SCIM replaces the claim", "group:claimed", true, ago(0), "add user:ada"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := statetest.New(t, "https://gateway.example")
			p := raftfsm.IdentityProvider{Name: "corp", Issuer: "https://login.example", Admins: &raftfsm.Admins{Owner: []string{c.owner}}}
			if c.scim {
				p.ProvisioningHash = []byte("hash")
			}
			s.Must(
				&raftfsm.PutIdentityProvider{Provider: p},
				&raftfsm.PutUser{User: raftfsm.User{
					ID: "corp#ada", IdP: "corp", Subject: "ada", Groups: []string{"claimed"}, GroupsTime: c.groupsTime, GroupsProblem: "left out",
				}},
				&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "ada", User: "corp#ada", Active: true}},
				&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g1", IdP: "corp", Name: "Admins", ExternalID: "ext"}},
				&raftfsm.PutMembers{Group: "g1", Add: []string{"a1"}},
			)
			role, err := RoleOf(s.Read(), "corp#ada", now)
			if (c.want == "owner" && role != c.want) || (c.want != "owner" && (role != "" || !strings.Contains(fmt.Sprint(err), c.want))) {
				t.Errorf("got %q, %v, want %q", role, err, c.want)
			}
			pushed := s.Read().With(&raftfsm.PendingSubjects{{Kind: raftfsm.RevokeUser, ID: "corp#ada"}: {}})
			if role, _ := RoleOf(pushed, "corp#ada", now); role != "" {
				t.Errorf("role = %s with a pending revocation, want none", role)
			}
			s.Must(
				&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#alias", Suspends: true}},
				&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alias", IdP: "corp", Subject: "alias", Sub: "ada"}},
			)
			if role, _ := RoleOf(s.Read(), "corp#ada", now); role != "" {
				t.Errorf("role = %s with an inherited suspension, want none", role)
			}
		})
	}
}

func TestAdminLoginCodeWorksOnlyOnceAndOnlyWithItsPKCEVerifier(t *testing.T) {
	now := time.Now()
	verifier := crypto.SecretString("verifier")
	other := crypto.SecretString("other")
	var s Confirmations
	code, _ := s.ForRedirect(crypto.PKCEChallenge(verifier), Confirmation{Time: now})
	late, _ := s.ForRedirect(crypto.PKCEChallenge(verifier), Confirmation{Time: now.Add(-confirmationLifetime - time.Second)})
	for _, c := range []struct {
		name           string
		verifier, code crypto.Secret
		want           bool
	}{
		{"another verifier", other, code, false},
		{"another code", verifier, other, false},
		{"as a device", verifier, crypto.Secret{}, false},
		{"too late", verifier, late, false},
		{"right", verifier, code, true},
		{"again", verifier, code, false},
	} {
		if _, ok := s.Take(c.verifier, c.code, now); ok != c.want {
			t.Errorf("%s: Take succeeded = %t, want %t", c.name, ok, c.want)
		}
	}
}

func TestMistypedDeviceLoginCodeIsDetected(t *testing.T) {
	code := UserCode("challenge")
	if got, ok := ParseUserCode(strings.ToLower(strings.ReplaceAll(code, "-", " "))); !ok || got != code {
		t.Fatalf("code %s in lower case with spaces parses as %q, %t, want the code", code, got, ok)
	}
	for i := range code {
		for _, c := range alphabet + "A1é" {
			typed := code[:i] + string(c) + code[i+1:]
			if _, ok := ParseUserCode(typed); ok != (typed == code) {
				t.Errorf("typing %s for the code %s: accepted = %t, want only the exact code accepted", typed, code, ok)
			}
		}
	}
}
