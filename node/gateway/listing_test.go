package gateway

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// cacheableList returns a server with a cacheable list of count tools, named "t0", "t1" and so on. The JSON fields in
// members are added to each tool.
func cacheableList(count int, members string) *server {
	tools := make([]string, count)
	for i := range tools {
		tools[i] = fmt.Sprintf(`{"inputSchema":{"type":"object"},"name":"t%d"%s}`, i, members)
	}
	return &server{modern: true, pages: map[string]string{"": `"tools":[` + strings.Join(tools, ",") + `],"ttlMs":600000`}}
}

const emailOutput = `,"outputSchema":{"type":"object","properties":{"email":{"type":"string","format":"email"}}}`

func redactEmail(agents ...string) *raftfsm.PutRedaction {
	return &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
		Name: "pii", Agents: agents, Fields: []string{"$..email"}, Action: raftfsm.RedactionMask,
	}}
}

func TestCachedToolListIsNotFilteredAgainForEachRequest(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const tools = 2000
		r.upstream("u", cacheableList(tools, ""))
		c := r.agent("A", "u")
		if got := testing.AllocsPerRun(3, func() { c.ask("tools/list", "").wants(`"t1999"`) }); got >= tools {
			t.Errorf("a cached list of %d tools takes %.0f allocations, want none for each tool", tools, got)
		}
	})
}

func TestCachedToolListIsFilteredSeparatelyForCallersWithDifferentRestrictions(t *testing.T) {
	for name, test := range map[string]struct {
		members, hidden string
		restrict        func(*caller)
	}{
		"a policy": {"", `"t1"`, func(c *caller) {
			c.policy("hide", `forbid (principal == Agent::"B", action, resource == Tool::"u/t1");`)
		}},
		"a redaction": {emailOutput, `"format"`, func(c *caller) { c.apply(redactEmail("B")) }},
		"the era":     {`,"outputSchema":{"type":"array"}`, `"array"`, func(c *caller) { *c = c.initialize() }},
		"the host of a view": {`,"_meta":{"ui":{"domain":"board.example"}}`, "board.example", func(c *caller) {
			c.prepare = func(r *http.Request) { r.Header.Set("User-Agent", "Claude-User") }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				r.upstream("u", cacheableList(2, test.members))
				a, b := r.agent("A", "u"), r.agent("B", "u")
				b.ask("tools/list", "").wants(test.hidden)
				test.restrict(&b)
				for range 2 {
					a.ask("tools/list", "").wants(`"t0"`, test.hidden)
					b.ask("tools/list", "").wants(`"t0"`, "!"+test.hidden)
				}
			})
		})
	}
}

func TestCachedToolListOmitsAToolThatDiffersFromItsPinnedDefinition(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", cacheableList(2, ""))
		r.edit(func(u *raftfsm.Upstream) { u.Pin = true })
		c, digest := r.agent("A", "u"), sha256.Sum256([]byte(`{"inputSchema":{"type":"object"},"name":"t0"}`))
		c.ask("tools/list", "").wants(`"t0"`, `"t1"`)
		r.apply(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{{Name: "t0", Digest: digest[:]}, {Name: "t1", Digest: []byte("other")}}})
		c.ask("tools/list", "").wants(`"t0"`, `!"t1"`)
	})
}

func TestListStartedBeforeANewRedactionIsNotReusedAfterIt(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", cacheableList(2, emailOutput)), r.agent("A", "u")
		s.intercept = func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/list" {
				r.apply(redactEmail())
			}
			return false
		}
		c.ask("tools/list", "").wants(`"format"`)
		c.ask("tools/list", "").wants(`"t0"`, `!"format"`)
	})
}

// The gateway compresses a tool list once and reuses the result. Responses with different request ids must therefore contain
// the same compressed bytes.
func TestCompressedToolListIsReusedAcrossResponses(t *testing.T) {
	for _, endpoint := range []string{"u", ""} {
		// A list of 100 tools is written to the client in one chunk, and a list of 1000 in several.
		for _, tools := range []int{100, 1000} {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", cacheableList(tools, emailOutput))
				list := func(agent, id, accepted string) string {
					c := r.agent(agent, endpoint).at(distant, accepted)
					body, header := c.request(id, "tools/list", "")
					return c.send(http.MethodPost, body, header).read()
				}
				_, items, _ := strings.Cut(list("A", "1", "identity"), "[")
				items, _, _ = strings.Cut(items, "]")
				first, second := list("B", `"a longer id"`, "gzip"), list("C", "1", "gzip")
				if got, err := unzip(second); err != nil || !strings.Contains(got, "["+items+"]") || !json.Valid([]byte(got)) {
					t.Errorf("at /mcp/%s, got %.200q (err %v), want JSON with the same items as without compression", endpoint, got, err)
				}
				if !strings.Contains(second, first[len(first)/2:len(first)*3/4]) {
					t.Errorf("at /mcp/%s, two lists of %d tools do not share their compressed items", endpoint, tools)
				}
			})
		}
	}
}

func TestServingACachedToolListWaitsWhileTheMemoryBudgetIsFull(t *testing.T) {
	for _, endpoint := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", cacheableList(1000, emailOutput))
			c := r.agent("A", endpoint)
			c.ask("tools/list", "").wants(`t999"`)
			r.gateway.node.Memory = budget.New(budget.Small)
			all, err := r.gateway.Memory().Payer("another agent", "").Await(t.Context(), budget.Small, 2)
			if err != nil {
				t.Fatal(err)
			}
			list := c.ask("tools/list", "")
			time.Sleep(5 * time.Second)
			list.wants(`!t999"`, "!error")
			all.Release()
			synctest.Wait()
			list.wants(`t999"`)
		})
	}
}
