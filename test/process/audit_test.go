package process

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// The node is killed repeatedly. Every call that reached the upstream must have exactly one audit record.
func TestKilledNodeHasAnAuditRecordOfEveryUpstreamCall_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	token := n.addUpstream(s)
	var number atomic.Int64
	for range rounds {
		var callers sync.WaitGroup
		for range 8 {
			rt := n.newTransport()
			callers.Go(func() {
				for {
					arguments := fmt.Sprintf(`{"n":"%d"}`, number.Add(1))
					status, body, err := exchange(rt, n.newRequest(t, token, "tools/call", "echo", arguments))
					if err != nil {
						return // A connection error is expected once the test has killed the node.
					}
					if status != http.StatusOK || !strings.Contains(body, `"done"`) {
						t.Errorf("call status = %d, want 200 with \"done\": %s", status, body)
						return
					}
				}
			})
		}
		// The test waits for a random time, so that each round kills the node at a different point of the calls.
		<-time.After(rand.N(400 * time.Millisecond))
		n.kill()
		callers.Wait()
		n.start()
	}
	n.stop()

	uses := map[string]int{}
	for _, r := range readAuditRecords(t, n) {
		if r.Kind == "use" && r.Item == "echo" {
			uses[r.ArgumentsSHA256]++
			if r.Agent != "A" || r.Upstream != "u" || r.Decision != "allowed" {
				t.Errorf("audit record = %+v, want an allowed use of u by A", r)
			}
		}
	}
	seen := s.counts()
	if len(seen) == 0 {
		t.Error("no call reached the upstream")
	}
	for arguments, times := range seen {
		sum := sha256.Sum256([]byte(arguments))
		if times != 1 || uses[hex.EncodeToString(sum[:])] != 1 {
			t.Errorf("the upstream received %s %d times with %d audit records, want 1 each", arguments, times, uses[hex.EncodeToString(sum[:])])
		}
	}
	t.Logf("%d calls reached the upstream", len(seen))
}

// An edge that has served no call still has an audit log that another node can verify.
func TestAuditLogOfAnIdleEdgeNodeCanBeVerified_Long(t *testing.T) {
	t.Parallel()
	a := newNode(t, "--id", "a")
	a.start()
	e := a.startMember("e", "edge")
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	known := func(h *wire.AuditHead) bool { return h.Node == "e" }
	for limit := timeoutContext(t); ; {
		heads, err := a.admin().AuditHeads(limit)
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(heads, known) {
			break
		}
		<-tick.C
	}
	if text := a.mustRun("audit", "verify", filepath.Join(e.dir, "audit")); !regexp.MustCompile(`(?m)^e +0 +0 +never +0$`).MatchString(text) {
		t.Errorf("want audit verify to report 0 records for the edge:\n%s", text)
	}
}
