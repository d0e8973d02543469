package references

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (c *checker) checkArguments(at string, tools []string, limits map[string]manifest.Argument) {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		c.checkArgument(pointerTo(at, name), tools, name, limits[name])
		for _, namesake := range openapi.Namesakes(name) {
			if _, isLimited := limits[namesake]; !isLimited && len(c.restAPIs()) > 0 {
				c.checkNamesake(pointerTo(at, name), tools, name, namesake)
			}
		}
	}
}

// checkNamesake reports an operation of a REST API that takes a limited name in a second place, such as id in both the path and the body.
// The API may go by the value that the rule has not judged.
func (c *checker) checkNamesake(at string, tools []string, name, namesake string) {
	var found *raftfsm.Tool
	c.anyTool(tools, func(t *raftfsm.Tool) bool {
		if u, _ := c.view.Upstream(t.Upstream); u.IsREST() && policy.HasArgument(t, namesake) {
			found = t
		}
		return found != nil
	})
	if found != nil {
		c.report(at, fmt.Sprintf("does not limit %s, which %s also sends to the API as %s: limit it too, or add it to openapi.omit of "+
			"the server", namesake, raftfsm.ToolID(found.Upstream, found.Name), name))
	}
}

// checkArgument checks a rule's limit on one argument of its tools.
func (c *checker) checkArgument(at string, tools []string, name string, a manifest.Argument) {
	if a.Min.IsEmpty() {
		c.report(at+"/min", manifest.EmptyBound)
	}
	if a.Max.IsEmpty() {
		c.report(at+"/max", manifest.EmptyBound)
	}
	if a.Min.Exceeds(a.Max) {
		c.report(at, "permits no value, because min is greater than max")
	}
	if strings.ContainsAny(name, ".[") && !c.hasArgument(tools, name) {
		c.addWarning(c.nestedArgumentWarning(at, a.Record(name)))
	}
}

func (c *checker) nestedArgumentWarning(at string, a raftfsm.PolicyArgument) Warning {
	w := Warning{Pointer: at, Message: fmt.Sprintf("matches only an argument whose own name is %q, and never a nested one: ", a.Name)}
	if condition, ok := policy.NestedArgumentCondition(a); ok {
		w.Message += "write the rule in spec.cedar, where the condition is " + condition
		w.Remedy = "`sallyport describe policy " + c.head.Metadata.Name + "` prints the rules in Cedar. Replace the condition there."
	} else {
		w.Message += "use an external check, because Cedar too reads neither a nested fraction nor a position in a list"
		w.Remedy = "Create a Check that enforces this limit, and then remove it from the rule."
	}
	return w
}

// checkLimitedNames reports the arguments of a deny rule's limit that one of its tools lacks. Ordinary calls would then be denied, and
// a call that adds the misspelt argument would escape the limit.
func (c *checker) checkLimitedNames(at string, tools []string, limits map[string]manifest.Argument) {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		isNested := strings.ContainsAny(name, ".[") // checkArgument reports those
		var lacking string
		lacksArgument := func(t *raftfsm.Tool) bool {
			lacking = raftfsm.ToolID(t.Upstream, t.Name)
			return policy.ListsArguments(t) && !policy.HasArgument(t, name)
		}
		if !isNested && c.anyTool(tools, lacksArgument) {
			c.report(pointerTo(at, name), "is not an argument of "+lacking+", so its ordinary calls are denied: check the spelling, or "+
				"name only the tools that have the argument")
		}
	}
}

// hasArgument reports whether the input schema of one of the tools lists an argument.
func (c *checker) hasArgument(tools []string, name string) bool {
	return c.anyTool(tools, func(t *raftfsm.Tool) bool { return policy.HasArgument(t, name) })
}

// anyTool reports whether one of the listed tools that match the ids passes a test.
func (c *checker) anyTool(ids []string, test func(*raftfsm.Tool) bool) bool {
	return slices.ContainsFunc(ids, func(id string) bool {
		pattern, _, _ := strings.Cut(id, "/")
		for _, upstream := range c.upstreamsMatching(pattern) {
			for t := range c.view.Tools(upstream) {
				c.steps++
				if c.steps > maxSteps || (toolname.Match(id, raftfsm.ToolID(upstream, t.Name)) && test(t)) {
					return true
				}
			}
		}
		return false
	})
}
