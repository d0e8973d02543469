package limit

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// peers maps the id of a cluster-wide rate limit to the number of calls that other nodes have counted against it.
type peers map[uint64]uint32

func (p peers) Others(limit uint64) uint32 { return p[limit] }

// takeAll asks the limiter to admit requests until it refuses one, and checks the number admitted and the error. It returns the function
// that releases the last admitted request.
func takeAll(t *testing.T, l *Limiter, key Key, now time.Time, want int, wantRefusal string) (release func()) {
	t.Helper()
	for taken := 0; ; taken++ {
		next, err := l.Take(key, now)
		if err != nil {
			if taken != want || !strings.Contains(err.Error(), wantRefusal) {
				t.Errorf("%d requests passed before %q, want %d before %q", taken, err, want, wantRefusal)
			}
			return release
		}
		release = next
	}
}

func TestRateAndConcurrencyLimitsApplyOnOneNode(t *testing.T) {
	l, now := New(peers{}), time.Unix(1_800_000_000, 0)
	key := Key{"agent", "A", raftfsm.Limits{PerMinute: 10, AtOnce: 20}, Calls}
	takeAll(t, l, key, now, 10, "try again in 6 s")
	takeAll(t, l, key, now.Add(6*time.Second), 1, "try again in 6 s")
	now = now.Add(time.Hour)
	takeAll(t, l, key, now, 9, "20 calls in flight")()
	l.Sweep(now.Add(time.Hour))
	takeAll(t, l, key, now, 1, "20 calls in flight")

	key.Unit = Streams
	takeAll(t, l, key, now, 10, "10 streams a minute")
}

func TestClusterWideLimitCountsOtherNodes(t *testing.T) {
	now, key := time.Unix(1_800_000_000, 0), Key{"agent", "A", raftfsm.Limits{PerMinute: 10, ClusterWide: true}, Calls}
	others := peers{key.id(): 4}
	l := New(others)
	takeAll(t, l, key, now, 6, "all nodes together")
	if usage := l.Usage(now); usage[key.id()] != 6 {
		t.Errorf("the node reports %v, want 6", usage)
	}
	others[key.id()] = 0
	takeAll(t, l, key, now.Add(30*time.Second), 4, "all nodes together")
	takeAll(t, l, key, now.Add(55*time.Second), 0, "all nodes together")
	takeAll(t, l, key, now.Add(65*time.Second), 6, "all nodes together")
	if usage := l.Usage(now.Add(3 * time.Minute)); len(usage) != 0 {
		t.Errorf("the node reports %v after two idle minutes, want nothing", usage)
	}
}
