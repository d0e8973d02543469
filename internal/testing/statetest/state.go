// Package statetest provides one node's replicated state and keys, without Raft, for sign-in tests.
package statetest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// State is a replica that applies commands without Raft.
type State struct {
	*storetest.Store
	Control keyrings.Named

	t testing.TB
}

// New returns the state of a single-node cluster with the given public URL.
func New(t testing.TB, publicURL string) *State {
	t.Helper()
	return NewAt(t, raftfsm.Level, publicURL)
}

// NewAt is New for a cluster that is held at a level.
func NewAt(t testing.TB, level uint16, publicURL string) *State {
	t.Helper()
	s := &State{Store: storetest.New(t), t: t}
	key, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	s.Control = keyrings.New(s, "n1", "eu", key).Named(raftfsm.KeyringControl)
	records, _, err := keyrings.First("n1", "eu", key.Public())
	if err != nil {
		t.Fatal(err)
	}
	n1 := raftfsm.Node{ID: "n1", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "127.0.0.1:7443", WrapKey: key.Public(), Level: level}
	s.Must(
		&raftfsm.SetCluster{Cluster: raftfsm.Cluster{ID: "c1"}, Node: n1, Keyrings: records},
		&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: publicURL}},
	)
	s.Must(Raising(level)...)
	return s
}

// Raising returns the commands that take a new cluster to a level.
func Raising(level uint16) []raftfsm.Command {
	if level < raftfsm.Level12 {
		return nil
	}
	return []raftfsm.Command{raftfsm.NewRaiseLevel(1, level)}
}

// Founding returns the commands that make an empty state a cluster at a level, for fixtures that need no keys.
func Founding(level uint16) []raftfsm.Command {
	voter := raftfsm.Node{ID: "n", Role: raftfsm.RoleVoter, Level: level}
	return append([]raftfsm.Command{&raftfsm.SetCluster{Cluster: raftfsm.Cluster{ID: "c"}, Node: voter}}, Raising(level)...)
}

// CatchUp returns immediately, because the state is always current.
func (*State) CatchUp(context.Context) error { return nil }

// Must applies commands and fails the test if one is rejected.
func (s *State) Must(commands ...raftfsm.Command) {
	s.t.Helper()
	for _, c := range commands {
		if _, err := s.Apply(context.Background(), c); err != nil {
			s.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// RaiseLevel finishes the upgrade, so that the formats of this version may be written.
func (s *State) RaiseLevel() { s.RaiseLevelAt(1) }

// RaiseLevelAt is RaiseLevel at a time in Unix milliseconds.
func (s *State) RaiseLevelAt(now int64) {
	s.t.Helper()
	old, _ := s.Read().Node("n1")
	upgraded := *old
	upgraded.Level = raftfsm.Level
	s.Must(&raftfsm.PutNode{Node: upgraded}, raftfsm.NewRaiseLevel(now, raftfsm.Level))
}

// PutProvider creates or replaces the named identity provider record for p. change, if not nil, can edit the record first.
func (s *State) PutProvider(name string, p *oauthtest.Provider, secret string, change func(*raftfsm.IdentityProvider)) {
	s.t.Helper()
	record := raftfsm.IdentityProvider{
		Name: name, Issuer: p.Issuer(), ClientID: oauthtest.ClientID, SecretGeneration: 1,
		Scopes: []string{"openid", "profile", "email"}, CACert: p.CA(),
	}
	if old, ok := s.Read().IdentityProvider(name); ok {
		record.SecretGeneration = old.SecretGeneration + 1
	}
	if change != nil {
		change(&record)
	}
	s.Must(&raftfsm.PutIdentityProvider{Provider: record, Secret: s.sealSecret(&record, secret)})
}

func (s *State) sealSecret(record *raftfsm.IdentityProvider, secret string) []byte {
	s.t.Helper()
	if record.SecretGeneration == 0 {
		return nil
	}
	sealed, err := s.Control.Seal(crypto.SecretString(secret), crypto.Binding{
		Kind: raftfsm.SecretKind, ID: raftfsm.IdentityProviderSecret(record.Name), Generation: record.SecretGeneration,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return sealed
}

// SignIn returns the commands that sign a user in. session is as in raftfsm.Session.Provider, and now is in Unix milliseconds.
func SignIn(issuer, user, session string, now int64) []raftfsm.Command {
	idp, subject, _ := strings.Cut(user, "#")
	sum := sha256.Sum256([]byte(session))
	id := "bs-" + hex.EncodeToString(sum[:8])
	attempt := raftfsm.Attempt{ID: "code", Node: "node"}
	return []raftfsm.Command{
		&raftfsm.PutFlow{
			Time: now, Flow: raftfsm.Flow{ID: id, Kind: raftfsm.FlowLogin, IdP: idp, Issuer: issuer, ExpireTime: now + 1},
			Sealed: []byte("verifier"),
		},
		&raftfsm.TakeFlow{Time: now, ID: id, Attempt: attempt},
		&raftfsm.PutSession{
			Time: now, Flow: id, Attempt: attempt.ID, User: raftfsm.User{ID: user, IdP: idp, Subject: subject, LoginTime: now},
			Session: raftfsm.Session{ID: id, Hash: sum, User: user, IdleTime: now + 1e9, ExpireTime: now + 1e9, Provider: session},
		},
	}
}
