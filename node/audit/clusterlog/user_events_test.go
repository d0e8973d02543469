package clusterlog

import (
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const issuer = "https://login.example"

// directory is a fixture that applies changes to users and groups, and returns the audit records that those changes produce.
type directory struct {
	state  *statetest.State
	events *Events
}

func newDirectory(t *testing.T, provider raftfsm.IdentityProvider) directory {
	d := directory{statetest.New(t, "https://gw.example"), NewEvents(identity.FactsOf, slog.New(slog.DiscardHandler))}
	provider.Name, provider.Issuer = "corp", issuer
	d.state.Must(&raftfsm.PutIdentityProvider{Provider: provider})
	return d
}

func (d directory) commit(commands ...raftfsm.Command) (records []string) {
	d.events.Append = func(all iter.Seq[audit.Record], _ bool) error {
		for r := range all {
			if r.Kind == auditrecord.KindUser || r.Kind == auditrecord.KindRevocation {
				records = append(records, strings.TrimSpace(r.User+" "+r.Change+" "+strings.Join(r.Groups, ",")))
			}
		}
		return nil
	}
	for _, c := range commands {
		before := d.state.Read()
		d.state.Must(c)
		d.events.Committed(cluster.Commit{Command: c, Before: before, After: d.state.Read()}, "")
	}
	return records
}

func account(name string, isActive bool) *raftfsm.PutSCIMUser {
	return &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: name, IdP: "corp", UserName: name, User: "corp#" + name, Active: isActive}}
}

func group(name string) *raftfsm.PutGroup {
	return &raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: name}}
}

func TestSCIMChangesProduceAnAuditRecordForEachAffectedUser(t *testing.T) {
	d := newDirectory(t, raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32)})
	d.commit(account("ada", true), account("bob", true), group("staff"))
	for _, step := range []struct {
		name    string
		command raftfsm.Command
		want    string
	}{
		{"add", &raftfsm.PutMembers{Group: "g", Add: []string{"ada", "unknown"}}, "corp#ada join corp#staff"},
		{"add again", &raftfsm.PutMembers{Group: "g", Add: []string{"ada"}}, ""},
		{"update the profile", account("ada", true), ""},
		{
			"replace", &raftfsm.PutMembers{Group: "g", Add: []string{"bob"}, Replace: true},
			"corp#ada leave corp#staff; corp#bob join corp#staff",
		},
		{"rename", group("finance"), "corp#bob leave corp#staff; corp#bob join corp#finance"},
		{"deactivate", account("ada", false), "corp#ada deactivate"},
		{"reactivate", account("ada", true), "corp#ada reactivate"},
		{
			"suspend", &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#ada", Suspends: true}},
			"corp#ada revoke; corp#ada suspend",
		},
		{"admit", &raftfsm.PutAccess{User: "corp#ada", LiftsSuspension: true}, "corp#ada admit"},
		{"delete the account", &raftfsm.DeleteSCIMUser{ID: "ada"}, "corp#ada deactivate"},
		{"delete the group", &raftfsm.DeleteGroup{ID: "g"}, "corp#bob leave corp#finance"},
		{"delete the provider", &raftfsm.DeleteIdentityProvider{Name: "corp"}, "corp#ada remove; corp#bob remove"},
	} {
		if got := strings.Join(d.commit(step.command), "; "); got != step.want {
			t.Errorf("%s: the records are %q, want %q", step.name, got, step.want)
		}
	}
}

func TestRecreatingAnIdentityProviderAuditsTheRestoredGroupMemberships(t *testing.T) {
	d := newDirectory(t, raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32)})
	corp, _ := d.state.Read().IdentityProvider("corp")
	d.commit(account("ada", true), group("staff"), &raftfsm.PutMembers{Group: "g", Add: []string{"ada"}})
	records := d.commit(&raftfsm.DeleteIdentityProvider{Name: "corp", AsideUntil: 1}, &raftfsm.PutIdentityProvider{Provider: *corp})
	if got, want := strings.Join(records, "; "), "corp#ada remove; corp#ada leave corp#staff; corp#ada join corp#staff"; got != want {
		t.Errorf("the records are %q, want %q", got, want)
	}
}

func TestEveryMemberAddedToALargeGroupGetsAnAuditRecord(t *testing.T) {
	d := newDirectory(t, raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32)})
	members := &raftfsm.PutMembers{Group: "g"}
	for i := range 2048 {
		members.Add = append(members.Add, fmt.Sprint("u", i))
		d.state.Must(account(members.Add[i], true))
	}
	if got := d.commit(group("staff"), members); len(got) != len(members.Add) {
		t.Errorf("adding %d members caused %d records", len(members.Add), len(got))
	}
}

func TestChangesOfTheGroupsClaimAreRecorded(t *testing.T) {
	d := newDirectory(t, raftfsm.IdentityProvider{GroupsClaim: "groups"})
	now := time.Now().AddDate(0, -1, 0)
	signIn := func(groups ...string) []string {
		// Advance three days between sign-ins, so that the group memberships from the previous sign-in have expired.
		now = now.AddDate(0, 0, 3)
		commands := statetest.SignIn(issuer, "corp#ada", fmt.Sprint("corp#", now.Unix()), now.UnixMilli())
		user := &commands[len(commands)-1].(*raftfsm.PutSession).User
		user.Groups, user.GroupsTime = groups, now.UnixMilli()
		return d.commit(commands...)
	}
	wants := func(got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("the records are %q, want %q", got, want)
		}
	}
	wants(signIn("staff", "finance"), "corp#ada join corp#finance,corp#staff")
	wants(signIn("finance", "staff"))
	wants(signIn("staff", "sales"), "corp#ada leave corp#finance", "corp#ada join corp#sales")
	revoke := &raftfsm.Revoke{Time: now.UnixMilli(), Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeUser, Subject: "corp#ada"}}
	wants(d.commit(revoke), "corp#ada revoke", "corp#ada leave corp#sales,corp#staff")

	signIn("staff")
	provider, _ := d.state.Read().IdentityProvider("corp")
	provisioning := *provider
	provisioning.ProvisioningHash = make([]byte, 32)
	wants(d.commit(&raftfsm.PutIdentityProvider{Provider: provisioning}, account("ada", true)))
	// Once SCIM has created a group, memberships come only from SCIM. So Ada leaves "staff", which she had from her sign-in's groups claim.
	wants(d.commit(group("finance")), "corp#ada leave corp#staff")
}
