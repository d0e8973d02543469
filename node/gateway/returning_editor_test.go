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
			nodes := []*Gateway{r.startNode(), r.startNode(), r.startNode()}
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
					nodes[random.IntN(len(nodes))] = r.startNode()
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

// startNode starts another gateway with the same state and keys.
func (r *rig) startNode() *Gateway {
	g := New(r.config)
	go g.Run(r.t.Context())
	r.t.Cleanup(g.Close)
	return g
}

// Ann's editor moves to the node at which Bob's has listed the same tools with his own account.
func TestReturningEditorCausesAFetchOnlyIfItsPersonalListMayHaveChanged(t *testing.T) {
	const ann, bob = 0, 1
	steps := func(editor int, actions ...stepAction) func(*world) {
		return func(w *world) {
			for _, action := range actions {
				w.perform(sequenceStep{action: action, editor: editor, pause: 3 * time.Second})
			}
		}
	}
	for name, test := range map[string]struct {
		before, meanwhile   func(*world)
		fetches, isNotified bool
	}{
		"nothing has changed":         {},
		"her token was refreshed":     {meanwhile: steps(ann, userRefreshes)},
		"a policy hides a tool":       {meanwhile: steps(ann, policyTogglesTool), fetches: true, isNotified: true},
		"a policy shows a tool":       {steps(ann, policyTogglesTool), steps(ann, policyTogglesTool), true, true},
		"she has another group":       {meanwhile: steps(ann, userChangesGroup), fetches: true, isNotified: true},
		"she has another account":     {meanwhile: steps(ann, userConnects), fetches: true, isNotified: true},
		"her account was revoked":     {meanwhile: steps(ann, userDisconnects), isNotified: true},
		"her tools differ from Bob's": {before: steps(ann, userConnects), fetches: true},
		"a server in use has changed": {steps(ann, editorCalls), steps(ann, serverChanges), true, true},
		"Bob has seen new tools":      {meanwhile: steps(bob, serverChanges, editorLists), fetches: true, isNotified: true},
		"Bob's list is a minute old":  {meanwhile: func(w *world) { w.pass(time.Minute) }, fetches: true},
		"she sends Bob's event id":    {meanwhile: func(w *world) { w.editors[ann].lastEventID = w.editors[bob].lastEventID }, fetches: true},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				w := newWorld(r, scene{era: modernServer, credential: userAccounts, hasEqualAccounts: true, profiles: [4]editorProfile{
					ann: {userName: "ann", declared: "{}"}, bob: {userName: "bob", declared: "{}", firstNode: 1},
				}})
				w.mu.Lock()
				defer w.mu.Unlock()
				story := []func(*world){steps(ann, editorStarts), steps(bob, editorStarts), test.before, steps(ann, editorClosesStream), test.meanwhile}
				for _, part := range story {
					if part != nil {
						part(w)
					}
				}
				e := w.editors[ann]
				w.server.work, e.notifications = 0, 0
				steps(ann, editorMoves)(w)
				if (w.server.work > 0) != test.fetches || (e.notifications > 0) != test.isNotified {
					t.Errorf("the return caused %d requests and %d notifications, want any: %t and %t",
						w.server.work, e.notifications, test.fetches, test.isNotified)
				}
				steps(ann, policyTogglesTool)(w)
				if want := w.usableTools(e, w.server.release); !slices.Equal(e.tools, want) {
					t.Errorf("after a further edit of a policy, the editor has %v, want %v", e.tools, want)
				}
			})
		})
	}
}

func TestPersonalServerIsWatchedForTwoHoursAfterACallAtAnotherNode(t *testing.T) {
	for _, era := range []serverEra{modernServer, sessionServer} {
		t.Run(string(era), func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				w := newWorld(r, scene{era: era, credential: userAssertion, profiles: [4]editorProfile{{userName: "ann", declared: "{}"}}})
				w.mu.Lock()
				defer w.mu.Unlock()
				hearsOfChange := func() bool {
					w.perform(sequenceStep{action: serverChanges, pause: 10 * time.Second})
					return slices.Equal(w.editors[0].tools, w.usableTools(w.editors[0], w.server.release))
				}
				w.perform(sequenceStep{action: editorStarts, pause: time.Second})
				w.perform(sequenceStep{action: editorCalls, pause: 30 * time.Minute})
				w.perform(sequenceStep{action: editorMoves, pause: time.Minute})
				if !hearsOfChange() {
					t.Error("after its move, the editor misses a change of the server that it uses")
				}
				w.pass(95 * time.Minute)
				if era == modernServer && hearsOfChange() { // at a legacy server, the editor's list has prolonged its session
					t.Error("the server is still watched more than two hours after the call")
				}
			})
		})
	}
}
