package policy

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go"
	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// The effects of a Clause.
const (
	EffectPermit   = "permit"
	EffectForbid   = "forbid"
	EffectApproval = "approval"
)

// Clause is one statement of a policy, as far as it concerns one caller and item.
type Clause struct {
	Policy    string `json:"policy"`
	Statement int    `json:"statement" doc:"The position in the policy's Cedar text, from 1."`
	Effect    string `json:"effect" enum:"permit,forbid,approval"`
	Holder    string `json:"holder" doc:"The statement's principal, such as agent A, role finance or every user."`
	Scope     string `json:"scope" doc:"The statement's items, as UPSTREAM/NAME with wildcards. The condition can narrow them."`
	Condition string `json:"condition,omitempty" doc:"The part of the conditions that depends on the call, in shortened Cedar."`
	Needs     string `json:"needs,omitempty" doc:"For an approval: who must give it."`
	// The next fields are set in the permits of one caller and item, because one permit is enough.
	OverriddenBy  string    `json:"overriddenBy,omitempty" doc:"A policy whose wider permit makes the condition of this one void."`
	From          time.Time `json:"from,omitzero" doc:"The condition is void until this time, at which a wider permit ends."`
	IsAlternative bool      `json:"isAlternative,omitempty" doc:"A call needs this condition or that of an earlier permit, not both."`
	// Approver is the role, or ApproverUser, that Needs describes.
	Approver string `json:"-"`
}

// Terms returns a phrase such as "when { limit <= 5 }" or "forbidden". It is empty for a permit whose conditions restrict nothing.
func (c Clause) Terms() string {
	if c.OverriddenBy != "" {
		return ""
	}
	opening := map[string]string{EffectForbid: "forbidden", EffectApproval: "needs " + c.Needs}[c.Effect]
	if !c.From.IsZero() {
		opening = "from " + c.From.Format(time.RFC3339)
	}
	if c.IsAlternative {
		opening = strings.TrimSpace("or " + opening)
	}
	return strings.TrimSpace(opening + " " + c.Condition)
}

// onFailure describes a forbid whose conditions never hold, but can fail. It then denies, even if it would otherwise ask for an approval.
func (c Clause) onFailure() Clause {
	c.Effect, c.Approver, c.Needs = EffectForbid, "", ""
	c.Condition = "if this cannot be evaluated: " + c.Condition
	return c
}

// IsSameStatement reports whether two clauses come from one statement.
func (c Clause) IsSameStatement(o Clause) bool {
	return c.Policy == o.Policy && c.Statement == o.Statement
}

// clause describes the statement with the conditions of rest.
func (s *source) clause(action string, rest *ast.Policy) Clause {
	name, number, _ := strings.Cut(s.id, "#")
	c := Clause{Policy: name, Effect: EffectPermit, Holder: "everyone", Scope: cmp.Or(upstreamOf(s.resource), "*") + "/*"}
	c.Statement, _ = strconv.Atoi(cmp.Or(number, "1")) // statements wrote the number
	if s.asks(action) && s.unknownFact == "" && s.missingClaim == "" {
		c.Effect = EffectApproval
		c.Approver = s.approver
		c.Needs = DescribeApprovers([]string{s.approver})
	} else if s.forbid {
		c.Effect = EffectForbid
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
		c.Condition = strings.TrimSpace(DescribeAfter(&s.after.PolicyAfter) + " " + c.Condition)
	}
	if !s.end.IsZero() {
		c.Condition = strings.TrimSpace(c.Condition + " until " + s.end.Format(time.RFC3339))
	}
	return c
}
