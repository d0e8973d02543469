package raftfsm

import (
	"errors"
	"reflect"
	"slices"
	"testing"
)

func scimAccount(id, user string, active bool) *PutSCIMUser {
	return &PutSCIMUser{Time: 150, MatchByName: true, SCIMUser: SCIMUser{ID: id, IdP: "corp", UserName: "ann", User: user, Active: active}}
}

func TestRestoreIntoAnotherClusterKeepsDeactivatedUsersBlocked(t *testing.T) {
	signIn := &PutUser{Time: 180, User: userOf("corp", "ann")}
	for name, c := range map[string]struct {
		archived, current Command
		hasLeft           bool
	}{
		"only the provider is applied":     {scimAccount("old", ann, true), &Barrier{}, false},
		"provisioned again":                {scimAccount("old", ann, true), scimAccount("new", ann, true), false},
		"deactivated here":                 {scimAccount("old", ann, true), scimAccount("new", ann, false), true},
		"deactivated here by name":         {scimAccount("old", "", true), scimAccount("new", "", false), true},
		"blocked here":                     {scimAccount("old", ann, true), &PutAccess{Time: 180, User: ann, Barred: true}, true},
		"deactivated there":                {scimAccount("old", ann, false), scimAccount("new", ann, true), true},
		"deactivated there, signed in":     {scimAccount("old", ann, false), signIn, true},
		"deactivated by name, signed in":   {scimAccount("old", "", false), signIn, true},
		"deactivated by name, provisioned": {scimAccount("old", "", false), scimAccount("new", "", true), true},
	} {
		t.Run(name, func(t *testing.T) {
			archive, r := connected(t), newCluster(t)
			archive.must(c.archived, &PutGroup{Group: Group{ID: "g", IdP: "corp", Name: "staff"}}, &PutMembers{Group: "g", Add: []string{"old"}})
			r.must(provider("corp", 1), c.current)
			for range 2 {
				r = restoredOver(r, archive)
				v := r.Read()
				if u, _ := v.User(ann); u.Disabled != c.hasLeft || (v.state(annLedger) == CredentialRevoked) != c.hasLeft {
					t.Errorf("disabled: %v, with an account that is %s; want disabled and revoked: %v", u.Disabled, v.state(annLedger), c.hasLeft)
				}
				a, ok := v.SCIMUserNamed("corp", "ann")
				if !ok || count(v.SCIMUsers()) != 1 || a.Active == c.hasLeft || !slices.Equal(a.Groups, []string{"g"}) || count(v.Groups()) != 1 {
					t.Errorf("%d SCIM accounts, with %+v; want one, in its group, and active: %v", count(v.SCIMUsers()), a, !c.hasLeft)
				}
			}
		})
	}
}

func TestSecondRestoreKeepsWhatSCIMHasReportedSinceTheFirst(t *testing.T) {
	for _, since := range []Command{scimAccount("old", ann, true), &DeleteSCIMUser{Time: 300, ID: "old"}} {
		_, hasLeft := since.(*DeleteSCIMUser)
		archive := connected(t)
		archive.must(scimAccount("old", ann, hasLeft))
		r := restoredOver(newCluster(t), archive)
		r.must(since)
		v := restoredOver(r, archive).Read()
		_, hasSCIMUser := v.SCIMUserOf(ann)
		if u, _ := v.User(ann); u.Disabled != hasLeft || hasSCIMUser == hasLeft {
			t.Errorf("after %T, disabled: %v, has an account: %v; want %v and %v", since, u.Disabled, hasSCIMUser, hasLeft, !hasLeft)
		}
	}
}

func TestRestoreBringsBackSCIMUsersAndGroupsOfARecreatedIdentityProvider(t *testing.T) {
	deleted, pruned := &DeleteIdentityProvider{Name: "corp"}, &DeleteIdentityProvider{Name: "corp", AsideUntil: asideUntil}
	raised := &RaiseLevel{Time: 1, Level: Level12}
	applied, leaves := provider("corp", 1), scimAccount("old", ann, false)
	for name, c := range map[string]struct {
		wasActive            bool
		since                []Command
		hasLeft, hasSCIMUser bool
	}{
		"stays":                     {true, []Command{pruned, applied}, false, true},
		"left before, and signs in": {false, []Command{deleted, applied, &PutUser{Time: 180, User: userOf("corp", "ann")}}, true, true},
		"the issuer was changed":    {true, []Command{raised, corpAt("https://typo.example"), applied}, false, true},
		"left since":                {true, []Command{leaves, pruned, applied}, true, true},
		"erased since":              {true, []Command{leaves, &EraseUser{User: ann}, pruned, applied}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := connected(t)
			r.must(scimAccount("old", ann, c.wasActive), &PutGroup{Group: Group{ID: "g", IdP: "corp", Name: "staff"}})
			archive := snapshotOf(t, r.State)
			r.must(c.since...)
			v := restore(t, r, archive, true).Read()
			if u, _ := v.User(ann); u.Disabled != c.hasLeft || count(v.Groups()) != 1 {
				t.Errorf("disabled: %v, with %d groups; want %v and 1", u.Disabled, count(v.Groups()), c.hasLeft)
			}
			if a, ok := v.SCIMUserOf(ann); ok != c.hasSCIMUser || (ok && a.Active == c.hasLeft) {
				t.Errorf("the SCIM account is %+v; want one: %v, active: %v", a, c.hasSCIMUser, !c.hasLeft)
			}
		})
	}
}

func TestRestoringANewerBackupOverOldStateDisablesUsersWhoHaveLeft(t *testing.T) {
	r := connected(t)
	old := rolledBack(r)
	r.must(scimAccount("old", ann, false))
	v := restoredOver(old, r).Read()
	if u, _ := v.User(ann); !u.Disabled || v.state(annLedger) != CredentialRevoked {
		t.Errorf("the leaver is %+v and her account %s, want her disabled and it revoked", u, v.state(annLedger))
	}
}

func TestRestoredUserStaysUnconfirmedUntilTheIdentityProviderOrAnAdminConfirmsThem(t *testing.T) {
	for _, c := range []struct {
		since Command
		want  bool
	}{
		{&PutMembers{Time: 300, Group: "g", Remove: []string{"old"}}, true},
		{scimAccount("old", ann, true), false},
		{&PutUser{User: userOf("corp", "ann")}, false},
		{&PutAccess{User: ann}, false},
	} {
		archive := connected(t)
		archive.must(scimAccount("old", ann, true), &PutGroup{Group: Group{ID: "g", IdP: "corp", Name: "staff"}},
			&PutMembers{Group: "g", Add: []string{"old"}})
		r := restoredOver(newCluster(t), archive)
		r.must(c.since)
		if u, _ := r.Read().User(ann); r.Read().IsUnconfirmed(u) != c.want {
			t.Errorf("after %T, unconfirmed: %v, want %v", c.since, !c.want, c.want)
		}
	}
}

func TestRestoreKeepsAnOAuthGrantUnlessTheGrantsAgentWasRevoked(t *testing.T) {
	for _, isRevoked := range []bool{false, true} {
		r := connected(t)
		archive := snapshotOf(t, r.State)
		grant := Authorization{ID: "grant", Client: "editor", Agent: "FinanceAgent", User: ann}
		r.must(&PutCode{Code: Code{ID: "code", ExpireTime: 900, Authorization: grant}}, &TakeCode{ID: "code", ExpireTime: 5000})
		if n := count(rolledBack(r).Read().Authorizations()) + count(rolledBack(r).Read().Sessions()); n != 0 {
			t.Errorf("a rollback keeps %d grants and sessions, want 0", n)
		}
		if isRevoked {
			r.must(&Revoke{Time: 200, Revocation: Revocation{ID: "since", Kind: RevokeAgent, Subject: grant.Agent}})
		}
		for range 2 {
			r = restore(t, r, archive, false)
			a, ok := r.Read().Authorization(grant.ID)
			agent, _ := r.Read().Agent(grant.Agent)
			if works := ok && !r.Read().Revoked(RevokeAgent, a.Agent, a.CreateIndex); works == isRevoked || agent.IsBlocked() != isRevoked {
				t.Errorf("the grant works: %v, its agent is blocked: %v; want %v and %v", works, agent.IsBlocked(), !isRevoked, isRevoked)
			}
		}
	}
}

func TestRestoreAtAnOlderCompatibilityLevelWritesNothingThatOlderNodesCannotRead(t *testing.T) {
	r, other, bootstrap := connected(t), newReplica(t), founding()
	bootstrap.Cluster.ID = "held"
	other.must(bootstrap)
	for name, after := range map[string]*replica{"running": restoredOver(r, r), "new": restoredOver(other, r), "rolled back": rolledBack(r)} {
		for _, table := range tables {
			for record := range after.Read().db.All(table.Schema) {
				if level := levelOfValue(reflect.ValueOf(record)); level > OldestLevel {
					t.Errorf("the %s cluster has a record of level %d: %+v", name, level, record)
				}
			}
		}
	}
	r.must(&RaiseLevel{Time: 1, Level: Level12})
	if _, err := Merge(other.State, r.State, MergeOptions{Reseal: sameValue}); !errors.Is(err, ErrNewerArchive) {
		t.Errorf("restoring a newer archive = %v, want ErrNewerArchive", err)
	}
}

func TestRestoreBlocksAnUnblockedUserIfTheBackupHasAnotherSCIMDeactivation(t *testing.T) {
	user := annWithEmail()
	inactive := func(id string) *PutSCIMUser {
		return &PutSCIMUser{Time: 90, MatchByName: true, SCIMUser: SCIMUser{ID: id, IdP: "corp", UserName: id, Emails: []string{user.Email}}}
	}
	// The backup's SCIM record gets an id that sorts before or after "m", the id of the cluster's record. The order must not matter.
	for _, archived := range []string{"a", "z"} {
		archive, r := populated(t), newCluster(t)
		archive.must(provider("corp", 1), inactive(archived))
		r.must(provider("corp", 1), &PutUser{Time: 80, User: user}, inactive("m"), &PutAccess{User: ann})
		if u, _ := restoredOver(r, archive).Read().User(ann); !u.Disabled || u.BarredBy != archived {
			t.Errorf("the user is %+v, want her blocked by account %s", u, archived)
		}
	}
}
