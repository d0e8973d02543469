package process

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

// answer holds the status and body of an HTTP response, or the request's error.
type answer struct {
	status int
	body   string
	err    error
}

// sendAsync sends a request in the background, and delivers the complete response on the returned channel.
func sendAsync(rt http.RoundTripper, r *http.Request) <-chan answer {
	answers := make(chan answer, 1)
	go func() {
		var a answer
		a.status, a.body, a.err = exchange(rt, r)
		answers <- a
	}()
	return answers
}

// openStream sends a request, waits for the response to begin, and reads the rest in the background.
func openStream(t testing.TB, rt http.RoundTripper, r *http.Request) <-chan answer {
	t.Helper()
	resp, err := rt.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	first := make([]byte, 4<<10)
	n, err := resp.Body.Read(first)
	if err != nil {
		t.Fatalf("read the first event: %v", err)
	}
	answers := make(chan answer, 1)
	go func() {
		defer resp.Body.Close()
		rest, err := io.ReadAll(resp.Body)
		answers <- answer{resp.StatusCode, string(first[:n]) + string(rest), err}
	}()
	return answers
}

// waitForClosedPort waits until connections to an address are refused.
func waitForClosedPort(t testing.TB, address string) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(t); ; {
		c, err := net.DialTimeout("tcp", address, patience)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return
		}
		if err == nil {
			_ = c.Close()
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatalf("%s still accepts connections", address)
		}
	}
}

func TestGracefulShutdownLetsCallsFinish(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	token := n.addUpstream(s)
	h2 := n.newTransport()
	h3 := transport.NewClient(transport.ClientConfig{RootCAs: h2.TLSClientConfig.RootCAs})
	t.Cleanup(func() { _ = h3.Close() })

	calls := map[string]<-chan answer{
		"slow over HTTP/2":   sendAsync(h2, n.newRequest(t, token, "tools/call", "slow", "{}")),
		"slow over HTTP/3":   sendAsync(h3, n.newRequest(t, token, "tools/call", "slow", "{}")),
		"stream over HTTP/2": sendAsync(h2, n.newRequest(t, token, "tools/call", "stream", "{}")),
		"stream over HTTP/3": sendAsync(h3, n.newRequest(t, token, "tools/call", "stream", "{}")),
	}
	listeners := map[string]<-chan answer{
		"HTTP/2": openStream(t, h2, n.newRequest(t, token, "subscriptions/listen", "", "")),
		"HTTP/3": openStream(t, h3, n.newRequest(t, token, "subscriptions/listen", "", "")),
	}
	// The upstream must receive every call, and one more request: the gateway serves all subscribers from a single upstream stream.
	for range len(calls) + 1 {
		s.waitForCall()
	}
	n.signal(syscall.SIGTERM)
	waitForClosedPort(t, strings.TrimPrefix(n.url, "https://"))
	for name, listener := range listeners {
		select {
		case a := <-listener:
			if a.err != nil || a.status != http.StatusOK || !strings.Contains(a.body, "begun") {
				t.Errorf("the stream over %s ended with status %d, %v, want 200 with its first event: %s", name, a.status, a.err, a.body)
			}
		case <-timeoutContext(t).Done():
			t.Fatalf("the stream over %s did not end", name)
		}
	}
	s.release()
	for name, call := range calls {
		if a := <-call; a.err != nil || a.status != http.StatusOK || !strings.Contains(a.body, `"done"`) {
			t.Errorf("%s ended with status %d, %v, want 200 with \"done\": %s", name, a.status, a.err, a.body)
		}
	}
	if status := n.waitForExit(); status != 0 {
		t.Errorf("exit status %d, want 0:\n%s", status, n.errOut)
	}
}

func TestNodeIsUnreadyButServesCallsDuringTheShutdownDelay(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.release()
	n := newNode(t, "--shutdown-delay", "1h")
	n.start()
	token := n.addUpstream(s)
	n.signal(syscall.SIGTERM)
	for limit, status := timeoutContext(t), 0; status != http.StatusServiceUnavailable; time.Sleep(10 * time.Millisecond) {
		r, err := http.NewRequestWithContext(limit, http.MethodGet, n.url+"/readyz", nil)
		if err == nil {
			status, _, err = exchange(n.newTransport(), r)
		}
		if err != nil {
			t.Fatalf("got %v, want /readyz to respond with 503", err)
		}
	}
	if a := <-sendAsync(n.newTransport(), n.newRequest(t, token, "tools/call", "slow", "{}")); a.err != nil ||
		!strings.Contains(a.body, `"done"`) {
		t.Errorf("a call during the delay got status %d, %v: %s, want its result", a.status, a.err, a.body)
	}
	n.signal(syscall.SIGTERM) // A second signal cuts the shutdown delay short.
	n.waitForExit()
}

func TestShutdownEndsOnTimeoutOrASecondSignal_Long(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]os.Signal{"limit": nil, "second SIGTERM": syscall.SIGTERM, "interrupt": os.Interrupt} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t)
			n := newNode(t)
			n.start()
			token := n.addUpstream(s)
			call := sendAsync(n.newTransport(), n.newRequest(t, token, "tools/call", "slow", "{}"))
			s.waitForCall()
			n.signal(syscall.SIGTERM)
			n.waitForStderr("stopping")
			if again != nil {
				n.signal(again)
			}
			if status := n.waitForExit(); status != 1 || !strings.Contains(n.lastLine(), "calls were cut off") {
				t.Errorf("exit status %d, want 1 and \"calls were cut off\":\n%s", status, n.errOut)
			}
			if a := <-call; a.err == nil && a.status == http.StatusOK && strings.Contains(a.body, `"done"`) {
				t.Errorf("the call completed, want it cut off: %s", a.body)
			}
			n.start()
			n.stop()
		})
	}
}

func TestNodeCanBeStoppedDuringStartup(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.launch()
	n.waitForStderr("raft")
	n.signal(syscall.SIGTERM)
	n.waitForExit()
	n.start()
	n.stop()
}
