package restore

import (
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRestoreDryRunReportsTheTokensAndRulesThatARestoreWouldChange(t *testing.T) {
	token := func(id, agent string) raftfsm.Command {
		return &raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: agent, Hash: sha256.Sum256([]byte(id))}}
	}
	admin := func(id string, expires int64) raftfsm.Command {
		t := raftfsm.AdminToken{ID: id, Role: "owner", Hash: sha256.Sum256([]byte(id)), ExpireTime: expires}
		return &raftfsm.PutAdminToken{Token: t}
	}
	revoke := func(kind raftfsm.SubjectKind, id string) raftfsm.Command {
		return &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r-" + id, Kind: kind, Subject: id}}
	}
	policy := func(name, cedar string) raftfsm.Command {
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: cedar}}
	}
	signIn := func(issuer string) []raftfsm.Command {
		return []raftfsm.Command{
			&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: issuer}},
			&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}},
			&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "u1", Agent: "A", User: "corp#ann", Hash: [32]byte{1}}},
		}
	}
	old := time.Now().Add(-time.Hour).UnixMilli()
	archived := []raftfsm.Command{
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}}, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}},
		token("a1", "A"), token("a2", "A"), token("b1", "B"), admin("owner", 0), admin("expired", old),
		policy("p", "permit (principal, action, resource);"),
		&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "same", Fields: []string{"$.ssn"}, Action: raftfsm.RedactionMask}},
	}
	// Take only the first two commands of a sign-in, so that the archive has the user "ann" but not her token.
	archived = append(archived, signIn("https://corp.example")[:2]...)
	for name, c := range map[string]struct {
		// The field since lists the commands that are applied between the backup and the restore. If it is nil, the archive is restored
		// into a different cluster.
		since []raftfsm.Command
		// If the archive is restored into a different cluster, the field elsewhere lists the commands that are applied there first.
		elsewhere      []raftfsm.Command
		ends, keepable TokenCounts
		roles          []string
		rules          []string
		// newer lists the tokens that were issued after the backup and must stay valid in a restore with KeepTokens.
		newer []string
	}{
		"nothing changed": {since: []raftfsm.Command{}, ends: TokenCounts{2, 3, 0}, keepable: TokenCounts{2, 3, 0}},
		"one ended since": {
			since: []raftfsm.Command{revoke(raftfsm.RevokeToken, "a1")}, ends: TokenCounts{2, 2, 0},
			keepable: TokenCounts{2, 2, 0},
		},
		"agent ended since, and let in again": {
			since: []raftfsm.Command{revoke(raftfsm.RevokeAgent, "A"), token("a3", "A")}, ends: TokenCounts{2, 2, 0}, keepable: TokenCounts{2, 2, 0},
			newer: []string{"a3 of agent A"},
		},
		"another agent of the same name": {
			since: []raftfsm.Command{
				&raftfsm.DeleteAgent{Name: "B", RevocationID: "r"}, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}}, token("b2", "B"),
			},
			ends: TokenCounts{2, 3, 0}, keepable: TokenCounts{1, 2, 0},
		},
		"issued and revoked since": {
			since: []raftfsm.Command{token("b2", "B"), revoke(raftfsm.RevokeToken, "b2")},
			ends:  TokenCounts{2, 3, 0}, keepable: TokenCounts{2, 3, 0},
		},
		"issued for a user": {
			since: signIn("https://corp.example"), ends: TokenCounts{2, 4, 0}, keepable: TokenCounts{2, 4, 0},
			newer: []string{`u1 of agent A for user "corp#ann"`},
		},
		"issued for a user of another issuer": {
			since: signIn("https://other.example"), ends: TokenCounts{2, 4, 0}, keepable: TokenCounts{2, 3, 0},
		},
		"issued since": {
			since: []raftfsm.Command{token("b2", "B"), admin("late", 0)}, ends: TokenCounts{2, 4, 0},
			keepable: TokenCounts{2, 4, 0}, newer: []string{"b2 of agent B"},
		},
		"role, policies and redactions": {
			since: []raftfsm.Command{
				&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}, policy("p", "permit (principal, action, resource) when {false};"), policy("q", ""),
				&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "late", Classes: []string{"email"}, Action: raftfsm.RedactionMask}},
			},
			ends: TokenCounts{2, 3, 0}, keepable: TokenCounts{2, 3, 0},
			roles: []string{"r of agent A"}, rules: []string{"policy p", "policy q", "redaction late"},
		},
		"team": {
			since: []raftfsm.Command{&raftfsm.PutTeam{Team: raftfsm.Team{Name: "finance", Owns: []raftfsm.NamePattern{"finance-*"}}}},
			ends:  TokenCounts{2, 3, 0}, keepable: TokenCounts{2, 3, 0}, rules: []string{"team finance"},
		},
		"after the loss of all": {ends: TokenCounts{2, 3, 1}, keepable: TokenCounts{2, 3, 1}},
		"into a cluster with others": {
			elsewhere: []raftfsm.Command{&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "C"}}, token("c1", "C")},
			ends:      TokenCounts{3, 4, 1}, keepable: TokenCounts{2, 3, 1},
		},
	} {
		for _, keep := range []bool{false, true} {
			t.Run(name+map[bool]string{true: ", tokens kept"}[keep], func(t *testing.T) {
				archive, here := newKeyed(t, "there"), newKeyed(t, "here")
				archive.apply(archived...)
				here.apply(c.elsewhere...)
				if c.since != nil {
					here = newKeyed(t, "there")
					here.apply(append(slices.Clone(archived), c.since...)...)
				}
				before, index := validTokens(here.state.Read(), time.Now()), here.state.Applied()
				file := &backup.Archive{Meta: backup.Meta{Cluster: "there"}}
				got, err := DryRun(here.state, here.state.Read(), file, archive.state, NewResealer(archive.open, here.held), Options{KeepTokens: keep})
				if err != nil {
					t.Fatal(err)
				}
				ends, keepable := c.ends, c.keepable
				if keep { // With KeepTokens, perform a real restore to learn how many tokens the dry run should have reported as revoked.
					after := here.restore(archive, &Resealer{keys: archive.open, held: here.held}, true)
					ends, keepable = before.without(validTokens(after, time.Now())).count(), TokenCounts{}
				} else if here.state.Applied() != index {
					t.Error("the dry run changed the state")
				}
				f := got.Preview
				if want := map[bool][]string{true: c.newer}[keep]; !slices.Equal(f.NewerTokens, want) || f.NewerTokenCount != len(want) {
					t.Errorf("%d newer tokens stay: %q; want %q", f.NewerTokenCount, f.NewerTokens, want)
				}
				if f.Ends != ends || f.Keepable != keepable || !slices.Equal(got.RolesLeftOut, c.roles) || !slices.Equal(f.Rules, c.rules) {
					t.Errorf("forecast = %+v, roles left out = %q; want %+v, %+v, %q, %q", *f, got.RolesLeftOut, ends, keepable, c.roles, c.rules)
				}
			})
		}
	}
}
