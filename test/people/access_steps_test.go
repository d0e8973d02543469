package people

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// Each person has a token of each of the first three agents.
const (
	builtInAgent = "interactive"
	chosenAgent  = "chosen"
	scriptsAgent = "scripts"
	botAgent     = "researcher"
)

const (
	guardPolicy = "not-in-editors"
	guardedTool = "get_b"
)

// company is a world in which administrators change the access to the upstream "desk" by hand, while a pipeline applies files that know
// nothing of those changes.
type company struct {
	*world
	restrictions
	random         *rand.Rand
	callers        []callerToken
	tools          []string // tools has the present names of deskTools.
	hasSelfService bool
	verdicts       verdicts // verdicts has the results of the calls after the last step.
	steps          []string // steps has the requests so far, for the report of a failure.
}

type callerToken struct {
	*token
	caller, agent string
}

// holder is somebody to whom access is given, with the callers that this covers.
type holder struct {
	field, name string
	callers     []string
}

// SCIM knows cy as corp#hr-cy, but she signs in as corp#cy. The agent scripts covers no caller of its own, but limits people's tokens.
var holders = []holder{
	{"user", "corp#ada", []string{"corp#ada"}},
	{"user", "corp#cy", []string{"corp#cy"}},
	{"user", "corp#hr-cy", []string{"corp#cy"}},
	{"group", "sales", []string{"corp#ada", "corp#bob"}},
	{"group", "leads", []string{"corp#bob", "corp#cy"}},
	{"everyoneAt", "corp", []string{"corp#ada", "corp#bob", "corp#cy"}},
	{"agent", botAgent, []string{botAgent}},
	{"agent", scriptsAgent, nil},
}

func (c *company) setUp(w *world) {
	c.world = w
	c.restrictions = restrictions{switchedOff: map[string]bool{}, excepted: map[use]bool{}, limited: map[string][]use{}}
	c.listTools(deskTools)
	c.callers = []callerToken{{w.agents[botAgent], botAgent, botAgent}}
	w.apply(
		document("Cluster", "default", object{"publicURL": publicURL, "registration": true, "accessTokenLifetime": "1h", "approvalWait": "1s"}),
		document("Upstream", "desk", object{"url": w.outside.url + deskPath}),
	)
	w.admin("upstreams/desk/tools", nil).expect(true)
	w.provision(step{arguments: map[string]string{"who": "cy"}})
	c.giveEverybodyAToken(builtInAgent, w.approveEditor)
	c.giveEverybodyAToken(scriptsAgent, w.createToken)
	w.registerEditor()
	w.apply(c.files()...)
	c.giveEverybodyAToken(chosenAgent, w.approveEditor)
	c.toggleSelfService()
}

func (c *company) giveEverybodyAToken(agent string, issue func(step) bool) {
	for _, p := range []struct{ name, groups string }{{"ada", "sales"}, {"bob", "sales,leads"}, {"cy", "leads"}} {
		issue(step{arguments: map[string]string{"who": p.name, "groups": p.groups}})
		c.callers = append(c.callers, callerToken{c.tokens[len(c.tokens)-1], "corp#" + p.name, agent})
	}
}

// files returns the pipeline's documents. They always give the same access, so a run has no reason to allow a call that was denied.
func (c *company) files() []object {
	return []object{
		document("Agent", "chat", object{"clients": []string{"chat-app"}}),
		document("Agent", botAgent, object{}),
		document("Agent", scriptsAgent, object{}),
		document("Agent", chosenAgent, object{"clients": []string{c.editorID}}),
		document("Role", "unrelated", object{"users": []string{pick(c.random, []string{"corp#ada", "corp#bob"})}}),
		document("Policy", "sales", object{"allow": []object{{"groups": []string{"corp#sales"}, "tools": []string{"desk/*"}}}}),
		document("Policy", "readers", object{"allow": []object{
			{"everyoneAt": []string{"corp"}, "agents": []string{botAgent, scriptsAgent}, "tools": []string{"desk/get_*"}},
		}}),
	}
}

func (c *company) takeRandomStep() {
	pick(c.random, []func(){
		c.giveAccess, c.giveAccess, c.giveAccess, c.removeAccess, c.removeAccess, c.liftException, c.switchTool,
		c.toggleChosenClients, c.toggleSelfService, c.toggleGuard, c.runPipeline, c.runPipeline, c.toggleLimit, c.toggleLimit,
		c.renameTool, c.renameTool, c.acceptNewTools, c.switchFormerName,
	})()
	time.Sleep(time.Second)
}

func (c *company) tossCoin() bool { return c.random.IntN(2) == 0 }

// post sends a request of the admin API, either as the console and the commands do, or as a pipeline does.
func (c *company) post(path string, body object, byHand bool) response {
	text := string(must(json.Marshal(body)))
	request := newRequest(http.MethodPost, path, c.owner, "application/json", text)
	if byHand {
		request.Header.Set(wire.HeaderByHand, "true")
	}
	r := c.send(request)
	c.steps = append(c.steps, fmt.Sprintf("%d %s %.160s", r.Code, path, text))
	return r
}

// changeAccess previews a change, makes it unless the node refuses, and compares the preview with real calls.
func (c *company) changeAccess(path string, body object) (isDone bool) {
	body["upstream"] = "desk"
	planned := wire.AccessAnswer{Preview: &wire.AccessPreview{}}
	r := c.post(path+"?dryRun=true", body, true)
	// The node refuses a change that has nothing to do, such as the removal of access that nobody has.
	if r.Code != http.StatusConflict && !strings.Contains(r.Body.String(), "has no exception") {
		r.expect(true)
		r.decode(&planned)
		body["digest"] = planned.Digest
		isDone = c.post(path, body, true).expect(len(planned.Preview.Exceptions) == 0)
	}
	if isDone {
		c.noteWarnings(&planned.ChangeAnswer)
	} else {
		planned.Preview.Outcomes = nil
	}
	c.checkPreview(planned.Preview, c.callEverything(), r)
	return isDone
}

func (c *company) drawTools() string {
	return pick(c.random, []string{"*", "get_*", c.presentName("get_a"), c.presentName("refund")})
}

func (h holder) usesOf(pattern string, tools []string) (uses []use) {
	for _, caller := range h.callers {
		for _, tool := range tools {
			if toolname.Match(pattern, tool) {
				uses = append(uses, use{caller, tool})
			}
		}
	}
	return uses
}

func (c *company) giveAccess() {
	h := pick(c.random, holders)
	body := object{h.field: h.name, "tools": []string{c.drawTools()}}
	maps.Copy(body, pick(c.random, []object{{}, {"until": "2200-01-01"}, {"approverGroup": "leads"}}))
	c.changeAccess(wire.PathGrant, body)
}

func (c *company) removeAccess() {
	h := pick(c.random, holders)
	tools := c.drawTools()
	isException := c.random.IntN(3) == 0
	if c.changeAccess(wire.PathWithdrawal, object{h.field: h.name, "method": "only", "tool": tools, "exception": isException}) && isException {
		for _, u := range h.usesOf(tools, c.tools) {
			c.excepted[u] = true
		}
	}
}

// liftException tries all holders, because a random one seldom has an exception.
func (c *company) liftException() {
	tools := c.drawTools()
	for _, h := range holders {
		if c.changeAccess(wire.PathGrant, object{h.field: h.name, "tools": []string{tools}, "liftException": true}) {
			for _, u := range h.usesOf(tools, c.tools) {
				delete(c.excepted, u)
			}
			return
		}
	}
}

func (c *company) switchTool() {
	tool := c.presentName(pick(c.random, []string{"get_a", "refund"}))
	c.switchedOff[tool] = !c.switchedOff[tool]
	state := wire.SwitchOn
	if c.switchedOff[tool] {
		state = wire.SwitchOff
	}
	if !c.changeAccess(wire.PathSwitch, object{"tool": tool, "state": state}) {
		panic(difference{"the node refuses to switch a tool " + state, tool})
	}
}

func (c *company) toggleChosenClients() {
	c.admitsOnlyChosenClients = !c.admitsOnlyChosenClients
	c.putOrDeletePolicy(c.admitsOnlyChosenClients, "chosen-clients", object{"cedar": `
		permit (principal == Agent::"chosen", action, resource) when { context has onBehalfOf };
		forbid (principal == Agent::"interactive", action, resource);`})
}

func (c *company) toggleGuard() {
	c.guardsEditors = !c.guardsEditors
	c.isWarnedOfGap = false
	c.putOrDeletePolicy(c.guardsEditors, guardPolicy, object{"deny": []object{
		{"agents": []string{builtInAgent, chosenAgent}, "tools": []string{"desk/" + guardedTool}},
	}})
}

func (c *company) toggleSelfService() {
	c.hasSelfService = !c.hasSelfService
	c.isWarnedOfGap = false
	spec := object{}
	if c.hasSelfService {
		spec["selfService"] = c.selfService.String()
	}
	c.editByHand(object{"documents": []object{document("Agent", scriptsAgent, spec)}})
}

func (c *company) putOrDeletePolicy(exists bool, name string, spec object) {
	if exists {
		c.editByHand(object{"documents": []object{document("Policy", name, spec)}})
	} else {
		c.editByHand(object{"delete": []object{{"kind": "Policy", "name": name}}})
	}
}

func (c *company) editByHand(change object) {
	var answer wire.ChangeAnswer
	r := c.post(wire.PathChanges, change, true)
	r.expect(true)
	r.decode(&answer)
	c.noteWarnings(&answer)
	c.callEverything()
}

func (c *company) noteWarnings(answer *wire.ChangeAnswer) {
	namesGap := func(warning string) bool {
		return strings.Contains(warning, guardPolicy) && strings.Contains(warning, scriptsAgent)
	}
	c.isWarnedOfGap = c.isWarnedOfGap || slices.ContainsFunc(answer.AllWarnings(), namesGap)
}

// runPipeline applies the files with a prune. A call may become more permissive only with a warning, and so never in a strict run.
func (c *company) runPipeline() {
	var answer wire.ChangeAnswer
	r := c.post(wire.PathChanges, object{"documents": c.files(), "prune": true, "yes": true, "strict": c.tossCoin()}, false)
	if r.expect(!strings.Contains(r.Body.String(), wire.MessageStrict)) {
		r.decode(&answer)
		c.hasSelfService = false
	}
	for call, before := range c.callEverything() {
		if now := c.verdicts[call]; now > before && len(answer.AllWarnings()) == 0 {
			panic(difference{fmt.Sprintf("%v was %s, and is %s after a pipeline that gave no warning", call, before, now), r.Body.String()})
		}
	}
}
