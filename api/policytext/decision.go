// Package policytext has the words in which the decisions of policies are explained. The policy engine, the API and its clients share it,
// so that a refusal, a preview and the console agree.
package policytext

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The descriptions of a decision. A decision that cannot be replayed is described by a text that begins with Depends, and
// one that asks for an approval by a text that begins with Needs.
const (
	Allowed = "allowed"
	Denied  = "denied"
	Depends = "depends on "
	Needs   = "needs "
)

// The verdicts on all possible calls of an item, besides Allowed and Denied.
const (
	Conditional   = "conditional" // the decision depends on the call
	AfterApproval = "approval"    // no call passes without an approval
)

// ReviewRemedy tells an administrator how to release a tool that waits.
const ReviewRemedy = "If the tool was renamed, give the restriction its new name. Otherwise accept the new tool."

// DescribeAfter returns a phrase such as "within 1h after using hr/*".
func DescribeAfter(after *raftfsm.PolicyAfter) string {
	var items []string
	for _, item := range after.Items() {
		if !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	return "within " + timetext.FormatDuration(after.Within()) + " after using " + strings.Join(items, " or ")
}

// Summarize returns Allowed, Denied, or a text such as "needs approval by role leads".
func Summarize(isAllowed bool, approvers []string) string {
	switch {
	case isAllowed:
		return Allowed
	case len(approvers) > 0:
		return Needs + DescribeApprovers(approvers)
	}
	return Denied
}
