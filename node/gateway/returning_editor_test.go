package gateway

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReconnectingClientGetsListChangedUnlessItsToolsAreKnownToBeCurrent(t *testing.T) {
	addServer := func(r *rig) { r.upstream("wiki", &server{modern: true}) }
	hideTool := func(r *rig) { r.policy("hide", `forbid (principal, action, resource == Tool::"u/t");`) }
	redeploy := func(r *rig) { r.servers.Store("u", &server{modern: true, pages: map[string]string{"": `"tools":[]`}}) }
	for name, test := range map[string]struct {
		endpoint   string
		change     func(*rig)
		forgetsID  bool
		isNotified bool
	}{
		"nothing has changed":        {},
		"the editor sends no id":     {forgetsID: true, isNotified: true},
		"a server was added":         {change: addServer, isNotified: true},
		"a policy hides a tool":      {change: hideTool, isNotified: true},
		"the server has other tools": {change: redeploy, isNotified: true},
		"at the server's endpoint":   {endpoint: "u", change: redeploy, isNotified: true},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				c := r.agent("A", test.endpoint).initialize()
				stream := c.openStream("")
				c.ask("tools/list", "").wants(`t"`)
				events := stream.read()
				if strings.Contains(events, "list_changed") {
					t.Errorf("the first stream has %q, want no notification", events)
				}
				// Restart the gateway and reconnect, twice. The header Last-Event-ID tells the gateway which tool list the client has, and that
				// information must survive both restarts.
				for range 2 {
					stream.hangUp()
					r.reconfigure()
					if test.change != nil {
						test.change(r)
					}
					if test.forgetsID {
						events = ""
					}
					stream = c.openStream(lastEventID(events))
					time.Sleep(10 * time.Second)
					events = stream.read()
					if got := strings.Contains(events, toolsChanged); got != test.isNotified {
						t.Errorf("notified = %t, want %t, in %q", got, test.isNotified, events)
					}
				}
			})
		})
	}
}

// Each of a client's requests goes to a random node, as behind a load balancer. Meanwhile policies hide and reveal
// tools, and nodes restart.
func TestEditorBehindALoadBalancerAlwaysGetsThePermittedTools(t *testing.T) {
	for seed := range uint64(20) {
		withRig(t, func(t *testing.T, r *rig) {
			random := rand.New(rand.NewPCG(seed, 0))
			r.upstream("a", &server{modern: true})
			r.upstream("b", &server{})
			startNode := func() *Gateway {
				g := New(r.config)
				go g.Run(t.Context())
				t.Cleanup(g.Close)
				return g
			}
			nodes := []*Gateway{startNode(), startNode(), startNode()}
			c := r.agent("A", "").initialize()
			t.Cleanup(r.gateway.Close)
			list := func() []string {
				r.gateway = oneOf(random, nodes...)
				tools, _ := listedToolNames(c.ask("tools/list", "").read())
				return tools
			}
			tools, lastID := list(), ""
			for step := range 20 {
				hidden := oneOf(random, "a", "b", "none")
				r.policy("hide", fmt.Sprintf(`forbid (principal, action, resource == Tool::"%s/t");`, hidden))
				if random.IntN(4) == 0 {
					nodes[random.IntN(len(nodes))] = startNode()
				}
				r.gateway = oneOf(random, nodes...)
				stream := c.openStream(lastID)
				for range 7 {
					events := stream.read()
					lastID = cmp.Or(lastEventID(events), lastID)
					if strings.Contains(events, toolsChanged) {
						tools = list()
					}
				}
				stream.hangUp()
				want := slices.DeleteFunc([]string{"a__t", "b__t"}, func(tool string) bool { return tool == hidden+"__t" })
				if !slices.Equal(tools, want) {
					t.Fatalf("seed %d, step %d: the editor has %v, want %v", seed, step, tools, want)
				}
			}
		})
	}
}
