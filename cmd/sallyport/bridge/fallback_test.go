package bridge

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRelayUsesTCPOnceUDPIsBlockedAndRetriesOnlyIdempotentCalls_Long(t *testing.T) {
	t.Parallel()
	for era, request := range eras {
		t.Run(era, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.silenceLimit = 3 * time.Second
			only := c.node("only", 0)
			client := c.start(era, only)
			session := map[string]string{"legacy": " session-1"}[era]
			client.send(request("1", "tools/call", `,"name":"write"`))
			only.seen.waitFor(t, "HTTP/3.0 POST tools/call write"+session)

			only.path.noUDP.Store(true)
			client.send(request("2", "tools/call", `,"name":"read"`))
			only.seen.waitFor(t, "HTTP/2.0 POST tools/call read"+session)
			only.tools <- "done" // one for each running call
			only.tools <- "done"
			lines := client.answers(2)
			if !strings.Contains(lines[0], `"id":1,"error":{"code":1104`) || !strings.Contains(lines[0], "may have run") {
				t.Errorf("response to the writing call = %s, want an error that says it may have run", lines[0])
			}
			if !strings.Contains(lines[1], `"is":"done"`) {
				t.Errorf("response to the reading call = %s, want its result", lines[1])
			}
			overTCP := "HTTP/2.0 POST tools/call write" + session
			if slices.Contains(only.seen.all(), overTCP) {
				t.Error("the writing call was retried")
			}

			only.tools <- "later"
			client.send(request("3", "tools/call", `,"name":"write"`))
			only.seen.waitFor(t, overTCP)
			if line := client.next(); !strings.Contains(line, `"is":"later"`) {
				t.Errorf("response to a later call = %s, want its result", line)
			}
			if era == "legacy" {
				only.seen.waitFor(t, "HTTP/2.0 GET session-1")
			}
			client.end()
		})
	}
}

func TestRunningCallSurvivesTheSwitchToTCPIfUDPReturns_Long(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	only := c.node("only", 0)
	client := c.start("modern", only)
	client.send(modern("1", "tools/call", `,"name":"write"`))
	only.seen.waitFor(t, "HTTP/3.0 POST tools/call write")

	only.path.noUDP.Store(true)
	client.send(modern("2", "ping", ""))
	client.expect(`{"jsonrpc":"2.0","id":2,"result":"only"}`)

	only.path.noUDP.Store(false)
	only.tools <- "late"
	client.expect(`{"jsonrpc":"2.0","id":1,"result":{"by":"only","session":"","is":"late"}}`)
	client.end()
}

func TestRelayUsesTCPOnceUDPIsBlockedToAllNodes_Long(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first, second := c.pair(false)
	client := c.start("modern", first, second)
	first.path.noUDP.Store(true)
	second.path.noUDP.Store(true)
	client.send(modern("1", "ping", ""))
	if line := client.next(); !strings.Contains(line, `"id":1,"result"`) {
		t.Errorf("response to a ping = %s, want a result", line)
	}
	client.end()
}
