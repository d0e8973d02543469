package raftfsm

import (
	"bytes"
	"testing"
)

func acmeAccount(url, key string) *PutACMEAccount {
	return &PutACMEAccount{Account: ACMEAccount{Directory: "dir", URL: url}, Key: sealed(controlKey, key)}
}

func TestACMECommandsRefuseInvalidOrConflictingWrites(t *testing.T) {
	order := &PutACMEOrder{Order: ACMEOrder{Node: "node-a"}, Expect: new(uint64)}
	runAttempts(t, clustered, []attempt{
		{"account without a key", nil, &PutACMEAccount{Account: ACMEAccount{Directory: "dir"}}, ErrInvalid},
		{"second key", []Command{acmeAccount("", "a")}, acmeAccount("", "b"), ErrExists},
		{"retired sealing key", nil, &PutACMEAccount{Account: ACMEAccount{Directory: "dir"}, Key: sealed(9999, "a")}, ErrConflict},
		{"order of no node", nil, &PutACMEOrder{Order: ACMEOrder{Node: "none"}}, ErrNotFound},
		{"order that has changed", []Command{order}, order, ErrConflict},
		{"deletion of no order", nil, &DeleteACMEOrder{Node: "node-a"}, ErrNotFound},
	})
}

func TestRestoreUsesTheBackupsACMEAccountOnlyIfTheClusterHasNoneRegistered(t *testing.T) {
	old := clustered(t)
	old.must(acmeAccount("archived", "archived"), &PutACMEOrder{Order: ACMEOrder{Node: "node-a", URL: "archived"}})
	for name, c := range map[string]struct {
		current []Command
		want    string
	}{
		"no account":           {nil, "archived"},
		"unregistered account": {[]Command{acmeAccount("", "current")}, "archived"},
		"registered account":   {[]Command{acmeAccount("current", "current")}, "current"},
	} {
		r := clustered(t)
		r.must(append(c.current, &PutACMEOrder{Order: ACMEOrder{Node: "node-a", URL: "current"}})...)
		v := restore(t, r, snapshotOf(t, old.State), false).Read()
		if a, ok := v.ACMEAccount("dir"); !ok || a.URL != c.want {
			t.Errorf("%s: account %+v, want the %s one", name, a, c.want)
		}
		if s, ok := v.Secret(ACMESecret("dir")); !ok || !bytes.Equal(s.Sealed, sealed(controlKey, c.want)) {
			t.Errorf("%s: key %+v, want the %s one", name, s, c.want)
		}
		if o, ok := v.ACMEOrder("node-a"); !ok || o.URL != "current" {
			t.Errorf("%s: order %+v, want the current one", name, o)
		}
	}
}
