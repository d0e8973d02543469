package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/sallyport-gateway/sallyport/api/policytext"
)

// evaluation is what one statement does to all calls of an item by one principal.
type evaluation struct {
	can, sure outcome // see evaluateAllCalls
	// clause and tests are set only if the statement can apply.
	clause policytext.Clause
	tests  conjunction
}

func (e *evaluation) canApply(p *source) bool {
	return !e.sure.canBeFalse && (p.forbid || e.can.canBeTrue)
}

func (q *query) evaluationOf(who principal, p *source) *evaluation {
	rest, can, sure := q.evaluateAllCalls(who, p)
	e := &evaluation{can: can, sure: sure}
	if e.canApply(p) {
		e.clause = p.clause(q.Action, rest)
		if appliesOnlyByFailing := !can.canBeTrue && can.canBeFalse; appliesOnlyByFailing {
			e.clause = onFailure(e.clause)
		}
		e.tests = conjunctionOf(rest.Conditions)
	}
	return e
}

// Evaluations lets the surveys of one report evaluate a statement once for all who hold it. Audiences do not suffice for that: a few rules
// for different groups at one upstream give nearly every user an audience of their own.
//
// It is not safe for concurrent use, and must not outlive the view of its report.
type Evaluations map[evaluationKey]*evaluation

type evaluationKey struct {
	statement              *source
	principal              types.EntityType
	action, upstream, item string
}

// maxEvaluations bounds the memory of a report to about 30 MB.
const maxEvaluations = 100_000

// Share makes the survey use and extend the evaluations of others.
func (s *Survey) Share(e Evaluations) { s.mode.shared = e }

// getOrEvaluate accepts a nil map, and then remembers nothing.
func (e Evaluations) getOrEvaluate(caller *Request, key evaluationKey, evaluate func() *evaluation) *evaluation {
	if e == nil || !caller.isPlainCaller() || key.statement.tellsHoldersApart {
		return evaluate()
	}
	found, ok := e[key]
	if !ok {
		if len(e) == maxEvaluations {
			clear(e)
		}
		found = evaluate()
		e[key] = found
	}
	return found
}

// isPlainCaller reports whether a statement that does not tell its holders apart treats the caller like any other holder.
func (r *Request) isPlainCaller() bool {
	return r.GroupsUnknown == "" && r.AssumedID == "" && r.Workload == nil && !r.Hints.IsSet
}

// mayTellHoldersApart reports whether a statement's conditions, or what partial evaluation leaves of them, can differ between two agents
// or two users who both match its scope.
func (s *statement) mayTellHoldersApart() bool {
	found := s.isPersonal || s.reads[attrOnBehalfOf] || slices.ContainsFunc(s.conditionEntities, isPrincipalScope)
	for _, condition := range s.tree.Conditions {
		ast.Inspect(ast.NewNode(condition.Body), func(n ast.IsNode) bool {
			found = found || isCaller(n)
			return !found
		})
	}
	return found
}
