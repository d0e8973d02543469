package access

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var errStale = errors.New("stale")

// agedNode is a fake node that last confirmed its state with the cluster a fixed time ago. It counts as stale after 10 seconds.
type agedNode struct {
	*raftfsm.State
	age time.Duration
}

func (n *agedNode) Within(allowance time.Duration) (time.Duration, error) {
	if n.age > max(allowance, 10*time.Second) {
		return n.age, errStale
	}
	return n.age, nil
}

func (n *agedNode) IsOverdue() bool { return n.age > 3*time.Second }

func newAgedNode(t *testing.T, age, cluster time.Duration, upstreams ...raftfsm.Upstream) *agedNode {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	commands := []raftfsm.Command{
		&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, StaleMillis: cluster.Milliseconds()}},
	}
	for _, u := range upstreams {
		u.URL, u.Grant = "https://upstream.example", raftfsm.GrantNone
		commands = append(commands, &raftfsm.PutUpstream{Upstream: u})
	}
	for i, c := range commands {
		data, err := raftfsm.Encode(c, raftfsm.RequestID{})
		res, applyErr := state.Apply(uint64(i+1), data)
		if err := errors.Join(err, applyErr, res.Err); err != nil {
			t.Fatal(err)
		}
	}
	return &agedNode{state, age}
}

type expiringHolder time.Time

func (h expiringHolder) CheckAccess(time.Duration) (time.Time, error) { return time.Time(h), nil }

func TestStaleNodeServesOnlyUpstreamsThatAllowStaleState(t *testing.T) {
	for name, test := range map[string]struct {
		upstream raftfsm.Upstream
		serves   bool
	}{
		"inherited":            {raftfsm.Upstream{}, true},
		"refuse":               {raftfsm.Upstream{StaleMillis: raftfsm.StaleRefuse}, false},
		"user data":            {raftfsm.Upstream{UserData: true}, false},
		"user data, by choice": {raftfsm.Upstream{UserData: true, StaleMillis: 120_000}, true},
	} {
		test.upstream.Name = "u"
		for refusal, at := range map[error]struct {
			age     time.Duration
			expires time.Time
		}{errStale: {age: time.Minute}, ErrExpired: {5 * time.Second, time.Now().Add(-time.Second)}} {
			n := newAgedNode(t, at.age, time.Hour, test.upstream)
			g := NewMonitor(n, n).Guard(t.Context(), expiringHolder(at.expires), Terms{Upstream: &test.upstream})
			if test.serves {
				refusal = nil
			}
			if _, err := g.Check(); err != refusal || g.HasUsedAllowance() != test.serves {
				t.Errorf("%s at age %s: got %v, allowance used %v; want %v, %v", name, at.age, err, g.HasUsedAllowance(), refusal, test.serves)
			}
			g.Close()
		}
	}
}

func TestStaleNodeStaysReadyOnlyIfTheClusterOrEveryUpstreamAllowsStaleState(t *testing.T) {
	short, long := raftfsm.Upstream{Name: "short", StaleMillis: 60_000}, raftfsm.Upstream{Name: "long", StaleMillis: 120_000}
	strict := raftfsm.Upstream{Name: "strict", UserData: true}
	for name, test := range map[string]struct {
		node *agedNode
		want time.Duration
	}{
		"no upstream":    {newAgedNode(t, 0, 0), 0},
		"every upstream": {newAgedNode(t, 0, 0, short, long), time.Minute},
		"one has none":   {newAgedNode(t, 0, 0, long, strict), 0},
		"the cluster":    {newAgedNode(t, 0, time.Hour, short, strict), time.Hour},
	} {
		if got := ReadyAllowance(test.node.Read()); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestPartitionedNodeAcceptsExpiredTokensOnlyIfTheyWereValidWhenItLostContact(t *testing.T) {
	for name, test := range map[string]struct {
		age, allowance, expiredFor time.Duration
		want                       bool
	}{
		"cut off":                 {30 * time.Minute, time.Hour, time.Minute, true},
		"expired before the cut":  {30 * time.Minute, time.Hour, 31 * time.Minute, false},
		"the allowance has ended": {2 * time.Hour, time.Hour, time.Minute, false},
		"no allowance":            {9 * time.Second, 0, 0, false},
		"connected":               {2 * time.Second, time.Hour, 0, false},
	} {
		n := newAgedNode(t, test.age, test.allowance)
		if got := (Partition{n, n}).IsCutOffSince(time.Now().Add(-test.expiredFor)); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
