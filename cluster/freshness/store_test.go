package freshness

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"
)

// machine simulates restarts by opening one Store after another on the same file.
type machine struct {
	*Store
	t               *testing.T
	path, bootID    string
	boot, allowance time.Duration
	wall            time.Time
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, path: filepath.Join(t.TempDir(), FileName), boot: time.Hour, allowance: time.Hour, wall: time.Unix(1e9, 0)}
	m.restart()
	m.cfg.Tracker.last.Store(&check{boot: m.boot, wall: m.wall})
	m.save()
	return m
}

func (m *machine) restart() {
	m.t.Helper()
	f := New(10*time.Second, func() time.Duration { return m.boot })
	f.wall = func() time.Time { return m.wall }
	var err error
	m.Store, err = OpenStore(StoreConfig{
		Path: m.path, Tracker: f, Logger: slog.New(slog.DiscardHandler),
		Applied: func() uint64 { return 7 }, Allowance: func() time.Duration { return m.allowance },
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.Store.bootID = m.bootID
	m.Resume(func(uint64) error { return nil })
	m.save()
}

func (m *machine) pass(d time.Duration) { m.boot, m.wall = m.boot+d, m.wall.Add(d) }

func TestFreshnessProofSurvivesARestartUnlessExpiredOrInvalidated(t *testing.T) {
	const ended = -1
	reboot := func(m *machine) { m.bootID, m.boot = "other", time.Minute }
	setBack := func(m *machine, d time.Duration) { m.wall = m.wall.Add(-d) }
	for name, test := range map[string]struct {
		before func(*machine)
		age    time.Duration
	}{
		"at once":                  {func(*machine) {}, 0},
		"the downtime counts":      {func(m *machine) { m.pass(time.Minute); m.restart(); m.pass(time.Minute) }, 2 * time.Minute},
		"after a reboot":           {func(m *machine) { m.pass(time.Minute); reboot(m) }, time.Minute},
		"after the allowance":      {func(m *machine) { m.pass(61 * time.Minute) }, ended},
		"set back while it's down": {func(m *machine) { m.pass(time.Minute); setBack(m, 30*time.Second) }, ended},
		"set back in a reboot":     {func(m *machine) { m.pass(time.Minute); m.save(); reboot(m); setBack(m, 30*time.Second) }, ended},
		"set back and corrected":   {func(m *machine) { setBack(m, time.Minute); m.save(); setBack(m, -time.Minute); m.save() }, ended},
		"the node has failed":      {func(m *machine) { m.Invalidate() }, ended},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			test.before(m)
			m.restart()
			age, err := m.cfg.Tracker.Within(time.Hour)
			if err != nil {
				age = ended
			}
			if age != test.age {
				t.Errorf("age = %s (%v), want %s", age, err, test.age)
			}
			if m.cfg.Tracker.Check() == nil {
				t.Error("a stored proof counts without an allowance")
			}
		})
	}
}

// The setting onStale lets nodes keep serving without a leader for some time. After that time is shortened, the old value still matters,
// because a partitioned node has not learned of the change.
func TestOldOnStaleDurationIsRememberedAcrossRestartsUntilItExpires(t *testing.T) {
	m := newMachine(t)
	m.allowance = 0
	m.save()
	for _, want := range []time.Duration{time.Hour, 0} {
		m.pass(40 * time.Minute)
		if m.restart(); m.LongestAllowance() != want {
			t.Errorf("LongestAllowance = %s, want %s", m.LongestAllowance(), want)
		}
	}
}

func TestShortenedAllowanceOfTheLeaderIsRememberedUntilItExpires(t *testing.T) {
	m := newMachine(t)
	earlier := EarlierAllowance{Length: 24 * time.Hour, Until: m.wall.Add(time.Minute).UnixMilli()}
	m.LearnEarlier(earlier)
	m.save()
	m.restart()
	if got := m.LongestAllowance(); got != earlier.Length {
		t.Errorf("LongestAllowance after a restart = %s, want %s", got, earlier.Length)
	}
	m.pass(2 * time.Minute)
	m.LearnEarlier(earlier)
	m.save()
	if got := m.LongestAllowance(); got != m.allowance {
		t.Errorf("LongestAllowance after the expiry = %s, want %s", got, m.allowance)
	}
}

func FuzzStoredContents(f *testing.F) {
	f.Add([]byte(`{"format":1,"proof":{"ageNanos":5,"wallMillis":7,"bootNanos":9,"index":3},"allowanceNanos":100}`))
	f.Add([]byte(`{"format":2,"proof":"later"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := parseContents("file", data)
		if err != nil && c != (contents{}) {
			t.Errorf("got %+v with the error %v, want nothing", c, err)
		}
		if age, ok := c.Proof.ageAt(time.Unix(1e9, 0), time.Hour, ""); ok && age < max(c.Proof.Age, 0) {
			t.Errorf("the proof %+v has become younger: %s", c.Proof, age)
		}
	})
}
