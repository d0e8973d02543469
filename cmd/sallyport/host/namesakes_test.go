package host

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestRecreatedAgentInheritsNothingFromTheDeletedAgentOfTheSameName(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Env: map[string]string{"WHO": "{caller}"}}, isolated)
	open := func(created int64) *client {
		c := f.client("ada")
		c.assertion = f.issuer.sign("ada", map[string]any{"agent_created": created})
		c.initialize()
		return c
	}
	const read = "sh cat ~/file || echo nothing"
	beforeUpgrade := open(0)
	beforeUpgrade.call("sh echo cookie >~/file")
	who := beforeUpgrade.call("env WHO")

	first := open(time.Now().Add(-time.Hour).UnixMilli())
	wantIn(t, first.call(read), "cookie")
	wantIn(t, first.call("env WHO"), who)

	second := open(time.Now().UnixMilli())
	wantIn(t, second.call(read), "nothing")
	if got := second.call("env WHO"); got == who {
		t.Errorf("both agents have the {caller} %s, want different ones", got)
	}
	if n, err := Forget(f.host.config, "Agent"); n != 2 || err != nil {
		t.Errorf("Forget removed %d callers (err %v), want both agents", n, err)
	}
}

func TestAgentsWithTheSameNameStayIsolatedAcrossRestartsAndUpgrades(t *testing.T) {
	data, now := dataDir(t.TempDir()), time.Now()
	afterRestart := func(agent string, created time.Time) string {
		n := &namesakes{data: data, log: slog.New(slog.DiscardHandler), first: map[string]int64{}}
		return n.suffix(agent, created.UnixMilli())
	}
	if first, second := afterRestart("a", now), afterRestart("a", now.Add(time.Millisecond)); first != "" || second == "" {
		t.Errorf("the suffixes are %q and %q, want one only for the second agent", first, second)
	}
	if got := afterRestart("a", now); got != "" {
		t.Errorf("the first agent now has the suffix %q, want none", got)
	}

	// Simulate directories that an older version of the host created for an agent "b". An agent that is created later with the same
	// name must not inherit them.
	if err := os.MkdirAll(filepath.Dir(data.of(caller{subject: "b", agent: "b"}, "s").home), 0o700); err != nil {
		t.Fatal(err)
	}
	if afterRestart("b", now.Add(time.Hour)) == "" {
		t.Error("an agent got directories that are older than itself, want a suffix")
	}
}
