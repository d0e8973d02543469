package policytext

import (
	"regexp"
	"strings"
)

// ApproverUser stands for a confirmation by the user for whom the agent acts. Every other approver is a role.
const ApproverUser = "user"

// ApproversPrefix precedes the group's name in the name of the role that the gateway makes for an approving group.
const ApproversPrefix = "approvers-"

var roleOfApprovers = regexp.MustCompile(`(?:^|-)` + ApproversPrefix + `(.+)-[0-9a-f]{6}$`)

// GroupOfApprovers returns the short name of the group for which the gateway has made a role. People know the group, but not the role.
func GroupOfApprovers(role string) (group string, ok bool) {
	match := roleOfApprovers.FindStringSubmatch(role)
	if match == nil {
		return "", false
	}
	return match[1], true
}

// DescribeApprovers returns a phrase such as "approval by role finance-leads and confirmation by the user".
func DescribeApprovers(approvers []string) string {
	phrases := make([]string, len(approvers))
	for i, name := range approvers {
		phrases[i] = "approval by role " + name
		if name == ApproverUser {
			phrases[i] = "confirmation by the user"
		} else if group, ok := GroupOfApprovers(name); ok {
			phrases[i] = "approval by the group " + group
		}
	}
	return strings.Join(phrases, " and ")
}
