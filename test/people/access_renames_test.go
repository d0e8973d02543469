package people

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// listTools makes the upstream "desk" list these tools.
func (c *company) listTools(tools []string) {
	c.tools = tools
	c.outside.deskTools.Store(&tools)
}

// presentName returns the name that one of deskTools has now.
func (c *company) presentName(tool string) string { return c.tools[slices.Index(deskTools, tool)] }

// renameTool gives a tool a name that it has never had, and calls it before anybody has listed it. The patterns of the rules match both
// names or neither, so no call may become more permissive.
func (c *company) renameTool() {
	const listLifetime = 11 * time.Second // the longest time for which calls to unknown names may share a list
	time.Sleep(listLifetime)
	first := pick(c.random, []string{"get_a", "refund"})
	old, renamed := c.presentName(first), fmt.Sprint(first, "_", len(c.steps))
	c.steps = append(c.steps, "the server renames "+old+" to "+renamed)
	tools := slices.Clone(c.tools)
	tools[slices.Index(tools, old)] = renamed
	c.listTools(tools)

	before := c.callEverything()
	for call, now := range c.verdicts {
		formerCall := call
		if call.tool == renamed {
			formerCall.tool = old
		}
		if was := before[formerCall]; now > was || (call.tool != renamed && now != was) {
			panic(difference{fmt.Sprintf("%v was %s, and %v is %s after the renaming", formerCall, was, call, now), ""})
		}
	}
	c.admin("upstreams/desk/tools", nil).expect(true)
	if early := c.callEverything(); !maps.Equal(early, c.verdicts) {
		panic(difference{"calls differ before and after the new list is stored", fmt.Sprint(early, "\n", c.verdicts)})
	}
}

// acceptNewTools ends every wait for review.
func (c *company) acceptNewTools() {
	c.post("/v1/tools/approve", object{"upstream": "desk"}, true).expect(true)
	c.callEverything()
}

// switchFormerName switches a name that the upstream no longer lists, which can start or end the wait of its successor.
func (c *company) switchFormerName() {
	former := slices.DeleteFunc(slices.Sorted(maps.Keys(c.switchedOff)), func(tool string) bool { return slices.Contains(c.tools, tool) })
	if len(former) == 0 {
		return
	}
	tool := pick(c.random, former)
	c.switchedOff[tool] = !c.switchedOff[tool]
	body := object{"tool": tool, "state": wire.SwitchOn}
	if c.switchedOff[tool] {
		body = object{"tool": tool, "state": wire.SwitchOff, "allowUnknown": true}
	}
	if !c.changeAccess(wire.PathSwitch, body) {
		panic(difference{"the node refuses to switch a former name", strings.Join(former, " ")})
	}
}
