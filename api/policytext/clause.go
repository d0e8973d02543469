package policytext

import (
	"strings"
	"time"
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

// IsSameStatement reports whether two clauses come from one statement.
func (c Clause) IsSameStatement(o Clause) bool {
	return c.Policy == o.Policy && c.Statement == o.Statement
}
