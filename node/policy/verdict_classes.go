package policy

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// VerdictClasses sorts callers into classes that have the same verdicts at an upstream, although not the same clauses. If ten groups each
// have the same rule, their members fall into up to a thousand audiences, but into one class.
//
// It is not safe for concurrent use.
type VerdictClasses struct {
	byBody      map[statementBody]uint64
	byStatement map[*source]uint64
}

// statementBody is what a statement does to those who hold it.
type statementBody struct {
	text, approver string
	end            time.Time
	hasAfter       bool
}

// NewVerdictClasses returns the classes for one report.
func NewVerdictClasses() VerdictClasses {
	return VerdictClasses{map[statementBody]uint64{}, map[*source]uint64{}}
}

// Of returns the class of a survey's caller. ok is false if more than the bodies of the caller's statements may decide the verdicts.
func (v VerdictClasses) Of(s *Survey, upstream string) (class string, ok bool) {
	held := s.heldAt(upstream)
	if !s.caller.isPlainCaller() || len(s.alternativesAt(upstream)) > 0 {
		return "", false
	}
	id := make([]byte, 0, 64)
	for i, who := range s.who {
		numbers := make([]uint64, 0, 32)
		for _, p := range held[i] {
			if p.tellsHoldersApart {
				return "", false
			}
			numbers = append(numbers, v.numberOf(p))
		}
		slices.Sort(numbers)
		for _, number := range slices.Compact(numbers) {
			id = binary.AppendUvarint(id, number)
		}
		id = append(id, 0)
		id = strconv.AppendBool(id, who.needsNoPermit)
	}
	for _, reading := range s.doubtful {
		more, ok := v.Of(reading, upstream)
		if !ok {
			return "", false
		}
		id = append(id, more...)
	}
	return string(id), true
}

// numberOf returns the number of a statement's body, from 1.
func (v VerdictClasses) numberOf(p *source) uint64 {
	number, ok := v.byStatement[p]
	if ok {
		return number
	}
	tree := *p.tree
	if _, isMembership := tree.Principal.(ast.ScopeTypeIn); isMembership { // this scope is true for all who hold the statement
		tree.Principal = ast.ScopeTypeAll{}
	}
	body := statementBody{string((*publicast.Policy)(&tree).MarshalCedar()), p.approver, p.end, p.after != nil}
	if number, ok = v.byBody[body]; !ok {
		number = uint64(len(v.byBody) + 1)
		v.byBody[body] = number
	}
	v.byStatement[p] = number
	return number
}
