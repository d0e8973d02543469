package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestBenchmarkCommandsRefuseInvalidFlags(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, want string }{
		{"nothing", "there is no scenario"},
		{"calls -protocol h4", "not one of h3, h2, h1"},
		{"calls -era stone", "neither modern nor legacy"},
		{"calls -request mail", "not one of call, list, stream, large"},
		{"calls -rate -1", "between 0 and a million"},
		{"calls -rate 1e9", "between 0 and a million"},
		{"calls -workers 1 -connections 2", "-connections"},
		{"calls -length 1ms", "at least 1s"},
		{"calls -agents 17", "-agents"},
		{"calls -arguments [] https://x/mcp", "not a JSON object"},
		{"calls gateway.example", "not the URL"},
		{"calls http://gateway.example/mcp", "not the URL"}, // The benchmark uses HTTP/3 by default, so it must refuse a URL without https.
		{"calls -discover", "needs the URL"},
		{"calls -ca " + empty + " https://x/mcp", "no certificate"},
		{"calls -tokens " + empty + " https://x/mcp", "has no token"},
		{"calls -pid 0 https://x/mcp", "resource usage"},
		{"calls -protocol h1 https://127.0.0.1:1/mcp", "the connection is refused"},
		{"calls -program " + empty, "start " + empty},
		{"calls -report " + empty + "/x", "report"},
		{"compare -rounds 0", "-rounds"},
		{"size -length 2h", "leave nobody to work"},
		{"size -only restart", "needs join"},
		{"size -outage 1000h", "-outage"},
		{"failover https://x/mcp", "only on its own cluster"},
		{"soak https://x/mcp", "only its own gateway"},
		{"size -credentials 1", "usage"},
		{"size -people 1000", "less than -people"},
		{"size -nodes 1", "at least 2"},
		{"size -nodes 2 -restart leader", "at least three"},
		{"results -only 200kB", "is not one of"},
		{"results -ways mcp,post", "is not one of"},
		{"results -rounds 0", "-rounds"},
		// "-only prose" is valid, because it matches a part of a workload's description. So the error must be about -rounds.
		{"results -only prose -rounds 0", "-rounds"},
		{"lossy -length 5s -rounds 0", "-rounds"},
		{"links -only upload", "is not one of"},
		{"regions -round-trip 2s", "between 10ms and 1s"},
		{"regions -kills 0", "at least 1"},
		{"rates -only 100", "is not one of"},
		{"streams x", "is not a flag"},
		{"population -editors 0", "at least 1"},
		{"population -upstreams 3", "-accounts"},
		{"population -sessions 21", "half of -upstreams"},
		{"population -kill all", "is not one of"},
		{"population -sizes huge", "neither company nor small"},
		{"population -generate -sizes small", "needs -sizes company"},
		{"busy -only tcp", "is not one of"},
		{"busy -clients 0", "at least 1"},
		{"restore -people 0", "usage"},
		{"cluster x", "no flags"},
		{"refresh -n 0", "usage"},
	} {
		if err := run(context.Background(), strings.Fields(c.args)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.args, err, c.want)
		}
	}
}

// TestMain lets the tests run the test binary as a node, or as one of the benchmark's child processes.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "node" {
		os.Exit(cli.Main(cli.Build{}))
	}
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		main()
		return
	}
	os.Exit(m.Run())
}

func answerWithEmptyResult(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = w.Write(mcp.ResultBody(mcp.ObjectOrEmpty(body).Get("id"), []byte("{}")))
}

func TestBenchmarkReportsCallsToAStoppedServerAsFailures(t *testing.T) {
	target := httptest.NewServer(http.HandlerFunc(answerWithEmptyResult))
	defer target.Close()
	dir := t.TempDir()
	b := newBench(io.Discard)
	s := scenario{name: "calls", request: load.Request{Method: "tools/list"}, connections: 2, workers: 4, rate: 200, length: 2 * time.Second}
	time.AfterFunc(time.Second, target.CloseClientConnections)
	time.AfterFunc(time.Second, func() { _ = target.Listener.Close() })
	on := server{name: "x", targets: []load.Target{{URL: target.URL, Protocol: "h1"}}}
	if _, err := b.measure(t.Context(), s, on); err != nil {
		t.Fatal(err)
	}
	if err := b.finish(dir); !errors.Is(err, errFailures) {
		t.Errorf("finish = %v, want errFailures", err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "report.json")); err != nil || !strings.Contains(string(text), "refused") {
		t.Errorf("report.json (error %v) does not mention refused connections: %s", err, text)
	}
}

func TestComparisonBenchmarkRunsWithChildProcesses_Long(t *testing.T) {
	upstream, err := peer.Upstream(peer.TLS)
	if err != nil {
		t.Fatal(err)
	}
	defer upstream.Close()
	proxy, err := peer.Reverse(peer.Options{}, upstream)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	b := newBench(io.Discard)
	for _, protocol := range load.Protocols() {
		for _, request := range []string{"call", "list", "stream", "large"} {
			o := callOptions{
				protocol: protocol, era: "modern", request: request, events: 3, bytes: 100_000, connections: 2, workers: 4,
				length: 300 * time.Millisecond,
			}
			s := o.scenario()
			r, err := b.measure(t.Context(), s, subjectOf(proxy, protocol))
			if err != nil {
				t.Fatal(err)
			}
			if r.Requests == 0 || r.Failed() > 0 {
				t.Errorf("%s: got %+v, want requests and no failures", s.name, r)
			}
		}
	}
}
