package policy

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go"
	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/sallyport-gateway/sallyport/api/policytext"
)

// onFailure describes a forbid whose conditions never hold, but can fail. It then denies, even if it would otherwise ask for an approval.
func onFailure(c policytext.Clause) policytext.Clause {
	c.Effect, c.Approver, c.Needs = policytext.EffectForbid, "", ""
	c.Condition = "if this cannot be evaluated: " + c.Condition
	return c
}

// clause describes the statement with the conditions of rest.
func (s *source) clause(action string, rest *ast.Policy) policytext.Clause {
	name, number, _ := strings.Cut(s.id, "#")
	c := policytext.Clause{
		Policy: name, Effect: policytext.EffectPermit, Holder: "everyone",
		Scope: cmp.Or(upstreamOf(s.resource), "*") + "/*",
	}
	c.Statement, _ = strconv.Atoi(cmp.Or(number, "1")) // statements wrote the number
	if s.asks(action) && s.unknownFact == "" && s.missingClaim == "" {
		c.Effect = policytext.EffectApproval
		c.Approver = s.approver
		c.Needs = policytext.DescribeApprovers([]string{s.approver})
	} else if s.forbid {
		c.Effect = policytext.EffectForbid
	}
	if kind := strings.ToLower(string(s.principal.Type)); s.principal.ID != "" {
		c.Holder = kind + " " + string(s.principal.ID)
	} else if kind != "" {
		c.Holder = "every " + kind
	}
	if s.resource.Type != typeLabel && strings.Contains(string(s.resource.ID), "/") {
		c.Scope = string(s.resource.ID)
	}
	if s.unknownFact != "" {
		c.Condition = "while the user's " + s.unknownFact + " is unknown"
	} else if s.missingClaim != "" {
		c.Condition = "without the claim " + s.missingClaim
	} else if len(rest.Conditions) > 0 {
		bare := ast.Permit()
		bare.Conditions = rest.Conditions
		c.Condition = decided.ReplaceAllString(shortConditions(cedar.NewPolicyFromAST((*publicast.Policy)(bare))), "$1")
	}
	if s.after != nil {
		c.Condition = strings.TrimSpace(policytext.DescribeAfter(&s.after.PolicyAfter) + " " + c.Condition)
	}
	if !s.end.IsZero() {
		c.Condition = strings.TrimSpace(c.Condition + " until " + s.end.Format(time.RFC3339))
	}
	return c
}
