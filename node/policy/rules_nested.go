package policy

import (
	"fmt"
	"strings"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// HasArgument reports whether a tool's input schema lists an argument at its top level.
func HasArgument(t *raftfsm.Tool, name string) bool {
	_, ok := readSchema(t.InputSchema).properties[name]
	return ok
}

// ListsArguments reports whether a tool's input schema lists any argument.
func ListsArguments(t *raftfsm.Tool) bool { return len(readSchema(t.InputSchema).properties) > 0 }

// NestedArgumentCondition returns the Cedar for the limits of a rule, if the dots in the argument's name lead into nested objects. Rules
// themselves take the name literally: reading it as a path would bring permits into effect that have never matched. ok is false if Cedar
// cannot express the limits, because its sets have no order and context.decimals has no nested numbers.
func NestedArgumentCondition(a raftfsm.PolicyArgument) (condition string, ok bool) {
	if a.MinDecimal != "" || a.MaxDecimal != "" {
		return "", false
	}
	var conditions []string
	value := "context.arguments"
	for name := range strings.SplitSeq(a.Name, ".") {
		if isIndex := strings.Trim(name, "0123456789*") == "" || strings.Contains(name, "["); isIndex {
			return "", false
		}
		quoted := string(types.String(name).MarshalCedar())
		conditions = append(conditions, value+" has "+quoted)
		value += "[" + quoted + "]"
	}
	if a.Min != nil {
		conditions = append(conditions, fmt.Sprintf("%s >= %d", value, *a.Min))
	}
	if a.Max != nil {
		conditions = append(conditions, fmt.Sprintf("%s <= %d", value, *a.Max))
	}
	return strings.Join(append(conditions, writeTextLimits(a, value)...), " && "), true
}
