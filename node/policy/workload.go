package policy

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
)

// A workload's claims are the tags of context.workload. They are not the agent's tags, because a label such as environment would be
// confused with the claim.
//
// A claim that the caller lacks is unknown, and not absent: a gateway token or a person could otherwise pass every forbid that begins with
// hasTag. So a permit that reads such a claim is dropped, and a forbid denies wherever it could apply.

// uidWorkload is the entity whose tags are the caller's claims. Policies cannot name it, because its type is not among the entityTypes.
var uidWorkload = types.NewEntityUID(typeWorkload, "caller")

func isWorkload(n ast.IsNode) bool {
	v, is := n.(ast.NodeTypeAccess)
	return is && v.Value == attrWorkload && isContext(v.Arg)
}

// tagOf returns the entity and the name of the tag that a call of hasTag or getTag reads. name is empty unless it is a literal.
func tagOf(n ast.IsNode) (entity ast.IsNode, name string) {
	var call ast.BinaryNode
	switch v := n.(type) {
	case ast.NodeTypeHasTag:
		call = v.BinaryNode
	case ast.NodeTypeGetTag:
		call = v.BinaryNode
	}
	literal, _ := call.Right.(ast.NodeValue)
	text, _ := literal.Value.(types.String)
	return call.Left, string(text)
}

// tagsIn returns the names of the tags that an expression reads of certain entities.
func tagsIn(expression ast.IsNode, isOf func(ast.IsNode) bool) (names []string) {
	ast.Inspect(ast.NewNode(expression), func(n ast.IsNode) bool {
		if entity, name := tagOf(n); name != "" && isOf(entity) {
			names = append(names, name)
		}
		return true
	})
	return names
}

// claimsOf returns the claims that a policy reads.
func claimsOf(p *ast.Policy) []string { return sortedSet(tagsIn(bodies(p).AsIsNode(), isWorkload)) }

// labelsReadBy returns the tags that a policy may read of the calling agent.
func labelsReadBy(p *ast.Policy) []string {
	scope := scopeOf(p.Principal).Type
	mayBeAgent := scope == "" || scope == typeAgent || scope == typeRole
	return sortedSet(tagsIn(bodies(p).AsIsNode(), func(n ast.IsNode) bool {
		variable, _ := n.(ast.NodeTypeVariable)
		return mayBeAgent && variable.Name == "principal"
	}))
}

var errUnnamedClaim = errors.New(
	"use `context.workload` only with hasTag or getTag and a claim's name in quotes, " +
		`as in context.workload.hasTag("ref") && context.workload.getTag("ref") == "refs/heads/main"`,
)

// checkClaimsAreNamed refuses any other use of context.workload, for which the gateway could not tell that a caller lacks the claim.
func checkClaimsAreNamed(p *ast.Policy) (err error) {
	ast.Inspect(bodies(p), func(n ast.IsNode) bool {
		if entity, name := tagOf(n); name != "" && isWorkload(entity) {
			return false
		}
		if has, isTest := n.(ast.NodeTypeHas); isWorkload(n) || (isTest && isWorkload(ast.NodeTypeAccess(has))) {
			err = errUnnamedClaim
		}
		return err == nil
	})
	return err
}

// workloadTags returns those of the caller's claims that some policy reads.
func (q *query) workloadTags() types.Record {
	tags := make(types.RecordMap, len(q.c.claims))
	for _, name := range q.c.claims {
		if value := q.Workload.Claim(name); value != "" {
			tags[types.String(name)] = types.String(value)
		}
	}
	return types.NewRecord(tags)
}

// missingClaim returns the first of a statement's claims that the caller lacks, or that would mislead the statement. Otherwise it
// returns "".
func (q *query) missingClaim(s *source, claims []string) string {
	if q.isAnyWorkload {
		return ""
	}
	for _, name := range claims {
		if q.Workload.Claim(name) == "" || q.Workload.IsMisleading(name, s.claims) {
			return name
		}
	}
	return ""
}

func (q *query) describeMissingClaim(name string) string {
	if q.Workload.Claim(name) == "" {
		return "the caller's token has no claim " + name
	}
	return "a stranger may have caused the event " + q.Workload.Claim(workloadclaim.Event) + ", so the claim " + name +
		" counts only in a rule that also names " + workloadclaim.Event
}

// withMissingClaims drops the permits that read a claim which the caller lacks, and makes such forbids fail. It modifies held.
func (q *query) withMissingClaims(held sources) sources {
	if len(q.c.claims) == 0 {
		return held
	}
	kept := held[:0]
	for _, s := range held {
		switch claim := q.missingClaim(s, s.claims); {
		case claim == "":
			kept = append(kept, s)
		case s.forbid:
			isUnknown := func(test ast.IsNode) bool { return q.missingClaim(s, tagsIn(test, isWorkload)) != "" }
			failing := s.failingWherePossible(isUnknown)
			failing.missingClaim = claim
			failing.limit = nil // no other arguments would help
			kept = append(kept, failing)
		}
	}
	return kept
}

// unmetByClaims returns the permits for the requested item that were dropped for a missing claim, and the reasons.
func (q *query) unmetByClaims(who types.EntityUID) (ids, causes []string) {
	if len(q.c.claims) == 0 {
		return nil, nil
	}
	for _, s := range q.aboutItem(q.writtenFor(who).enforced(false)) {
		if claim := q.missingClaim(s, s.claims); claim != "" && !s.forbid {
			ids = append(ids, s.id)
			causes = appendDistinct(causes, q.describeMissingClaim(claim))
		}
	}
	return ids, causes
}

// missesEventOf reports whether other admits an event whose jobs cannot meet c, because their claims would mislead it. A permit for a
// branch is therefore not wider than one for the comments on that branch.
func (c conjunction) missesEventOf(other conjunction) bool {
	for _, test := range other.aboutClaim(workloadclaim.Event) {
		var read []string
		for _, own := range c {
			read = append(read, tagsIn(own, isWorkload)...)
		}
		_, events := examplesOf(test)
		for _, event := range events {
			name, _ := event.(types.String)
			job := person.NewWorkload("", map[string]string{workloadclaim.Event: string(name)}, nil)
			if slices.ContainsFunc(read, func(claim string) bool { return job.IsMisleading(claim, read) }) {
				return true
			}
		}
	}
	return false
}

// withAttributesAsLabels adds a second reading of each forbid that takes an attribute of the workload's provider for a tag of the agent.
// Its author has meant the claim, and the forbid would otherwise never apply. A permit gets no such reading, because it would give access.
func (q *query) withAttributesAsLabels(who types.EntityUID, held sources) sources {
	attributes := q.Workload.Attributes()
	if len(attributes) == 0 || who.Type != typeAgent {
		return held
	}
	var all sources
	for _, s := range held {
		all = append(all, s)
		readsAttribute := slices.ContainsFunc(s.labels, func(name string) bool { return slices.Contains(attributes, name) })
		if !s.forbid || !readsAttribute {
			continue
		}
		env := eval.Env{
			Entities: q.withAttributesAsTags(), Principal: who,
			Action: eval.Variable("action"), Resource: eval.Variable(resourceVariable), Context: eval.Variable("context"),
		}
		if rest, keep := s.partial(env); keep {
			all = append(all, s.withConditions(rest.Conditions))
		}
	}
	return all
}

// withAttributesAsTags returns an entity store in which the agent has the workload's attributes as labels.
func (q *query) withAttributesAsTags() *query {
	r := q.Request
	r.Labels = map[string]string{}
	maps.Copy(r.Labels, q.Labels)
	for _, name := range q.Workload.Attributes() {
		if value := q.Workload.Claim(name); value != "" {
			r.Labels[name] = value
		}
	}
	return q.c.query(r)
}

// explainClaim explains a failed comparison with a claim. It quotes no value, which could name another team's repository.
func explainClaim(n ast.IsNode) (c cause, isAboutClaim bool) {
	claims := tagsIn(n, isWorkload)
	if len(claims) == 0 {
		return c, false
	}
	comparison, _ := n.(ast.NodeTypeEquals)
	if path := argumentPath(comparison.Left); len(path) > 0 {
		c.text = "the argument " + strings.Join(path, ".") + " is not the caller's claim " + claims[0]
		c.hint = c.text
	} else {
		c.text = "the claim " + claims[0] + " " + notPermitted
	}
	return c, true
}
