package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/cedar-policy/cedar-go"
)

const (
	// approvalAnnotation turns a forbid into a request for approval. A node that does not know the annotation denies the call.
	approvalAnnotation = "approval"
	actionCallTool     = "tools/call"
)

var approverName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]{0,62}$`)

// NeedsApproval reports whether the call is allowed once all of d.Approvers have approved it.
func (d Decision) NeedsApproval() bool { return len(d.Approvers) > 0 }

// approverOf returns the approver that a forbid names. It returns "" for a permit, and for a forbid that simply denies.
func approverOf(p *cedar.Policy) string {
	if name := string(p.Annotations()[approvalAnnotation]); p.Effect() == cedar.Forbid && approverName.MatchString(name) {
		return name
	}
	return ""
}

// checkApproval refuses an annotation that would never ask anyone.
func checkApproval(p *cedar.Policy, action string) error {
	switch name, isAnnotated := p.Annotations()[approvalAnnotation]; {
	case !isAnnotated:
		return nil
	case p.Effect() == cedar.Permit:
		return errors.New("@approval has no effect on a permit: keep the permit, and add a forbid with @approval for the calls that need it")
	case approverOf(p) == "":
		return fmt.Errorf(`@approval(%q) names no approver: give the name of a role, or "user" for a confirmation by the user`, string(name))
	case action != "" && action != actionCallTool:
		return fmt.Errorf("@approval applies only to the action %s, so this policy would deny %s", actionCallTool, action)
	}
	return nil
}

// asks reports whether the statement, if it matches, asks for an approval instead of denying the action.
func (s *statement) asks(action string) bool { return s.approver != "" && action == actionCallTool }

// alwaysDenies reports whether the statement is certain to deny an action, given the possible results of its conditions. A forbid that
// asks for an approval denies only if its evaluation fails.
func (s *statement) alwaysDenies(action string, can outcome) bool {
	return s.forbid && !can.canBeFalse && !(can.canBeTrue && s.asks(action))
}

// splitApprovals returns the approvers of the statements in matched that ask for an approval, and all statements that do not ask.
func (s sources) splitApprovals(action string, matched []string) (approvers []string, rest sources) {
	for _, p := range s {
		if p.asks(action) && slices.Contains(matched, p.id) {
			approvers = append(approvers, p.approver)
		}
	}
	if approvers == nil {
		return nil, s
	}
	return approvers, slices.DeleteFunc(slices.Clone(s), func(p *source) bool { return p.asks(action) })
}

func sortedSet(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}
