package people

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The arguments of the model's calls, within and beyond the one limit that its rules have.
const (
	withinLimit = `{"n":100}`
	beyondLimit = `{"n":5000}`
)

// toggleLimit writes or deletes a limit, as a deny rule or as a permit. The files' permits are wider than most of them.
func (c *company) toggleLimit() {
	name := pick(c.random, []string{"limit-a", "limit-b", "limited-permit"})
	if _, exists := c.limited[name]; exists {
		delete(c.limited, name)
		c.putOrDeletePolicy(false, name, nil)
		return
	}
	h := pick(c.random, slices.DeleteFunc(slices.Clone(holders), func(h holder) bool { return h.name == "corp#hr-cy" }))
	tools := c.drawTools()
	field, caller := h.field+"s", h.name
	switch h.field {
	case "everyoneAt":
		field = h.field
	case "group":
		caller = "corp#" + h.name
	}
	rule := object{field: []string{caller}, "tools": []string{"desk/" + tools}}
	limit := object{"n": object{"max": 100}}
	if strings.HasSuffix(name, "permit") {
		rule["arguments"] = limit
		c.limited[name] = nil // a permit denies nothing
		c.putOrDeletePolicy(true, name, object{"allow": []object{rule}})
		return
	}
	rule["unless"] = limit
	c.limited[name] = h.usesOf(tools, c.tools)
	c.putOrDeletePolicy(true, name, object{"deny": []object{rule}})
}

// callDesk calls a tool within the limit, and then beyond it.
func (c *company) callDesk(t callerToken, tool string) verdict {
	within := c.callDeskWith(t, tool, withinLimit)
	u := use{t.caller, tool}
	hasDenyRule := slices.Contains(slices.Concat(slices.Collect(maps.Values(c.limited))...), u)
	if within == isDenied || (within == needsApproval && !hasDenyRule) { // a caller can have only a few requests for approval
		return within
	}
	beyond := c.callDeskWith(t, tool, beyondLimit)
	if beyond != isDenied && hasDenyRule {
		panic(difference{fmt.Sprintf("%v is %s beyond the limit of a deny rule", u, beyond), fmt.Sprint(c.limited)})
	}
	if within == isAllowed && beyond != isAllowed {
		return isLimited
	}
	return within
}
