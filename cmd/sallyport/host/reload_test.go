//go:build unix

package host

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func (f *fixture) metrics() string {
	out := httptest.NewRecorder()
	f.host.Metrics().ServeHTTP(out, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return out.Body.String()
}

func TestHostReloadsItsConfigOnlyIfItIsValidAndNeedsNoRestart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "host.yaml")
	f := start(t, "legacy", Server{}, func(c *Config) { c.Path = path })
	ada, c := f.open("ada"), f.host.config
	pid, s := ada.call("pid"), c.Servers["s"]
	reload := func(servers map[string]Server, wantServers int, wantFailed string) {
		t.Helper()
		c.Servers = servers
		if err := os.WriteFile(path, must(jsonv2.Marshal(c)), 0o600); err != nil {
			t.Fatal(err)
		}
		f.host.Reload()
		if got, servers := ada.call("pid"), len(f.host.Status()); got != pid || servers != wantServers {
			t.Errorf("got the process %s and %d servers, want %s and %d; the log:\n%s", got, servers, pid, wantServers, &f.log)
		}
		wantIn(t, f.metrics(), "sallyport_host_reload_failed "+wantFailed, `sallyport_host_processes{server="s"} 1`)
	}
	reload(map[string]Server{"s": s, "added": s}, 2, "0")
	reload(map[string]Server{"broken": {}}, 2, "1")
	reload(nil, 2, "1")
	c.Isolation = true
	reload(map[string]Server{"s": s}, 2, "1")
	wantIn(t, f.log.String(), "host.yaml:1:", "restart it to change isolation")
	c.Isolation = false
	reload(map[string]Server{"s": s}, 1, "0")
}

func TestServerThatNeverStartsIsReportedToCallsProbesAndMetrics(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Command: Command{"false"}})
	probe := func() int {
		r := (&client{fixture: f}).begin("pid")
		r.next()
		return r.StatusCode
	}
	// The call comes from an agent, so that one failed start marks the server as failing. For a user, the host would assume a bad API key.
	before, call := probe(), f.client("Agent").begin("pid")
	if body := call.next(); call.Header.Get(mcp.HeaderServerFailing) == "" {
		t.Errorf("the error %s lacks the header %s", body, mcp.HeaderServerFailing)
	}
	if after := probe(); before != http.StatusUnauthorized || after != http.StatusServiceUnavailable {
		t.Errorf("probes got the status %d before the failure and %d after it, want 401 and 503", before, after)
	}
	wantIn(t, f.metrics(), `sallyport_host_server_failing{server="s"} 1`, `sallyport_host_process_failures_total{server="s"} 1`)
}

func TestServerIsMarkedAsFailingOnlyAfterItFailsToStartForThreeUsers(t *testing.T) {
	t.Parallel()
	f := start(t, "broken", Server{})
	for i, user := range []string{"ada", "ada", "ada", "ada", "bob", "eve"} {
		c := f.client(user)
		c.key = fmt.Sprint("attempt-", i)
		wantIn(t, c.call("pid"), "exit status 3")
		if problem := f.host.Status()[0].Problem; (problem != "") != (user == "eve") {
			t.Errorf("after start %d, for %s, the problem is %q, want one only after the third user", i, user, problem)
		}
	}
}
