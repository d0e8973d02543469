package permissions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func describePolicies(names []string) string {
	names = sortedSet(names)
	if len(names) == 1 {
		return "policy " + names[0]
	}
	return "the policies " + wire.SomeOf(names, len(names))
}

// describeOutcome puts an outcome into sentences. total is the number of items, of which two are not tools. denied has the tools that were
// denied before too, without which "any other tool" would say too much.
func describeOutcome(o *wire.AccessOutcome, total int, denied []string) string {
	if len(o.Allowed)+len(o.Conditional)+len(o.AfterApproval) == 0 {
		if o.IsChanged {
			return "Loses all access to this server."
		}
		return "Still has no access to this server."
	}
	var sentences, ofOtherTools []string // "all other tools" must follow the named ones
	add := func(format string, labels []string) {
		tools := slices.Index(labels, anyOtherTool) + 1
		switch {
		case len(labels) == 0:
			return
		case len(labels) == total:
			labels = []string{"everything"}
		case tools == total-2:
			labels = append([]string{"all tools"}, labels[tools:]...)
		case tools > 0:
			labels = append([]string{"all other tools"}, labels[tools:]...)
			ofOtherTools = []string{fmt.Sprintf(format, wire.SomeOf(labels, len(labels)))}
			return
		}
		sentences = append(sentences, fmt.Sprintf(format, wire.SomeOf(labels, len(labels))))
	}
	if !slices.Contains(denied, anyOtherTool) {
		add("May still not use %s.", denied)
	}
	add("Loses %s.", o.Lost)
	add("Needs approval for %s.", o.AfterApproval)
	add("May use %s under conditions.", o.Conditional)
	add("May use %s.", o.Allowed)
	sentences = append(sentences, ofOtherTools...)
	if !o.IsChanged {
		sentences = append(sentences, "That is as before.")
	}
	return strings.Join(sentences, " ")
}
