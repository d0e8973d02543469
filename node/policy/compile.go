package policy

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MaxBytes is the maximum size of one policy's Cedar text.
const MaxBytes = 64 << 10

// compiled is a snapshot of all policies, and of the tools' annotations if a policy reads them. It is immutable except for its caches.
type compiled struct {
	*ruleIndex
	index      uint64 // the log index of the view that was compiled
	tools      raftfsm.ToolCatalog
	toolsWatch raftfsm.Watch
	// Lists have their own cache, so that one long list does not evict the decisions on everybody's calls.
	plans  decisionCache[*plan]
	listed decisionCache[bool]
}

// ruleIndex is the part of a snapshot that depends only on policies, roles and upstreams. Snapshots share it while only tools change,
// which they do thousands of times when large servers are first listed.
type ruleIndex struct {
	watches []raftfsm.Watch
	count   int // the number of statements
	// byPrincipal indexes the policies by the agent, user, role or type that their Cedar scope names as the principal, then by place.
	byPrincipal map[types.EntityUID]byPlace
	mentions    map[types.EntityUID]mention // the principal scopes that the statements name
	mentionsAt  map[place]placeMentions
	roles       map[types.EntityUID][]string // the roles of each agent, user and group
	// byGroupProvider indexes the policies that depend on groups: by the groups' identity provider, then by place.
	byGroupProvider map[string]byPlace
	hintReaders     byPlace                     // the policies that read a tool's annotations
	patterns        map[string]types.Pattern    // the patterns of all places, by their text
	places          map[string][]place          // the places of each stored upstream
	upstreamsAt     map[place][]string          // the inverse of places
	permittedPlaces map[types.EntityUID][]place // the places of the enforced permits, by principal scope
	parsed          parsed
	labels          map[string][]string // each upstream's labels, as NAME=VALUE
	reads           reads               // the context attributes that any policy reads
	claims          []string            // the claims that any policy reads
	hasPersonal     bool                // some statement isPersonal
	readsSubject    bool                // some statement readsSubject
	ends            []time.Time         // the ends of the statements, in order
	// triggersAt holds a statement of each rule with `after`, by the upstreams that its trigger names. It is nil if there is no such rule.
	triggersAt map[string]sources
	// recentUsers is the cache of mentionsOfUser.
	recentUsers lru.Cache[userIDs, userMentions]
	// broken is set if a stored policy cannot be parsed. All requests are then denied, because that policy might be a forbid.
	broken error
	// namedGroups is built when NamesGroup first needs it.
	namedGroups atomic.Pointer[namedGroups]
	// namedTools is built from restricting when a Review first needs it.
	namedTools  atomic.Pointer[namedTools]
	restricting sources
}

// source is one permit or forbid statement, with the data that depends on the current set of policies and roles.
type source struct {
	*statement
	position       int             // position among all statements, for a stable order
	shadow         bool            // the policy is on trial: evaluated and audited, but not enforced
	groupProviders map[string]bool // the identity providers whose groups the conditions depend on
	modifyTime     int64           // that of the policy, in Unix milliseconds
	unknownFact    string          // set in the copy of a forbid that withUnknownFacts makes fail
	missingClaim   string          // set in the copy of a forbid that withMissingClaims makes fail
}

// statement is one parsed permit or forbid. It depends only on the Cedar text, so snapshots can share it.
type statement struct {
	id     string
	policy *cedar.Policy
	tree   *ast.Policy
	forbid bool
	reads  reads
	wants  argumentUse
	end    time.Time // the end of the statement's rule, if it has one; policy and tree then lack that condition
	after  *trigger  // nil unless the statement applies only after an earlier call
	// limit is the `unless` of a deny rule, or nil. The forbid spares the calls for which it is true.
	limit ast.IsNode
	// approver is set for a forbid that an approval lifts: a role, or ApproverUser.
	approver string
	// principal and resource come from the scope: an entity, a type (empty ID), or the zero value if unconstrained.
	principal, resource types.EntityUID
	places              []place                  // outside these the statement has no effect
	patterns            map[string]types.Pattern // the patterns of those places
	testsItem           bool                     // the conditions mention the resource
	isPersonal          bool                     // the conditions can tell the callers of one audience apart
	tellsHoldersApart   bool                     // see mayTellHoldersApart
	readsSubject        bool                     // the conditions read the subject in the user's id
	// allEntities lists every entity that the statement mentions. conditionEntities lists only those outside the principal and resource scope.
	allEntities, conditionEntities []types.EntityUID
	restrictedTools                []string // see restrictedToolsOf
	// claims and labels name the tags that the conditions read of the workload and of the agent.
	claims, labels []string
}

// parsed caches the statements of stored policies. It goes by their text, so that a changed label or a restore needs no parsing.
type parsed map[policyText][]*statement

type policyText struct{ name, cedar string }

// sources is a list of policies that can be passed to cedar.Authorize.
type sources []*source

// All implements cedar.PolicyIterator.
func (s sources) All() iter.Seq2[cedar.PolicyID, *cedar.Policy] {
	return func(yield func(cedar.PolicyID, *cedar.Policy) bool) {
		for _, p := range s {
			if !yield(cedar.PolicyID(p.id), p.policy) {
				return
			}
		}
	}
}

// hasChanged reports whether the state has changed in a way that makes the index out of date.
func (x *ruleIndex) hasChanged() bool {
	return slices.ContainsFunc(x.watches, raftfsm.Watch.Fired)
}

// at returns the snapshot of a view that has the rules of x.
func (x *ruleIndex) at(v raftfsm.View) *compiled {
	c := &compiled{ruleIndex: x, index: v.Index(), plans: newDecisionCache[*plan](maxDecisions), listed: newDecisionCache[bool](maxListed)}
	if x.hintReaders != nil {
		c.tools = v.ToolCatalog()
		c.toolsWatch = v.WatchTools()
	}
	return c
}

// compile builds a snapshot of the policies in v. Policies found in before are not parsed again.
func compile(v raftfsm.View, before parsed) *compiled {
	c := &compiled{ruleIndex: &ruleIndex{
		watches: []raftfsm.Watch{v.WatchPolicies(), v.WatchRoles(), v.WatchUpstreams()}, roles: rolesOf(v), labels: labelsOf(v),
		byPrincipal: map[types.EntityUID]byPlace{}, byGroupProvider: map[string]byPlace{}, mentions: map[types.EntityUID]mention{},
		patterns: map[string]types.Pattern{}, places: map[string][]place{}, reads: reads{}, parsed: parsed{},
		upstreamsAt: map[place][]string{}, permittedPlaces: map[types.EntityUID][]place{}, mentionsAt: map[place]placeMentions{},
		recentUsers: lru.New[userIDs, userMentions](lru.Limits{Entries: maxRecentUsers}),
	}}
	var guards sources
	for p := range v.Policies() {
		text := policyText{p.Name, p.Cedar}
		list, known := before[text]
		if !known {
			var err error
			list, err = statements(p)
			if err != nil && p.Shadow {
				continue
			}
			if err != nil {
				c.broken = fmt.Errorf("policy %s: %w", p.Name, err)
				return c.at(v)
			}
		}
		c.parsed[text] = list
		for _, one := range list {
			if s := c.add(v, one, p); s.after != nil {
				guards = append(guards, s)
			}
		}
	}
	c.indexTriggers(v, guards)
	c.claims = sortedSet(c.claims)
	slices.SortFunc(c.ends, time.Time.Compare)
	for u := range v.Upstreams() {
		c.places[u.Name] = c.placesOf(u.Name)
		for _, p := range c.places[u.Name] {
			c.upstreamsAt[p] = append(c.upstreamsAt[p], u.Name)
		}
	}
	return c.at(v)
}

func statements(p *raftfsm.Policy) (all []*statement, err error) {
	list, err := parse(p.Name, p.Cedar)
	for i, one := range list {
		var end time.Time
		var after *trigger
		if len(p.Rules) > 0 {
			after = triggerOf(one)
			one, end = cutEnd(one)
		}
		tree := (*ast.Policy)(one.AST())
		conditions := *tree
		conditions.Principal, conditions.Resource = ast.ScopeTypeAll{}, ast.ScopeTypeAll{}
		s := &statement{
			id: p.Name, policy: one, tree: tree, forbid: one.Effect() == cedar.Forbid, reads: readsOf(tree), wants: argumentUseOf(tree),
			principal: scopeOf(tree.Principal), resource: scopeOf(tree.Resource), approver: approverOf(one), end: end, after: after,
			allEntities: entitiesIn(tree), conditionEntities: entitiesIn(&conditions), testsItem: testsItem(tree), isPersonal: isPersonal(tree),
		}
		if p.HasDenyRules() && s.approver == "" {
			s.limit = limitOf(tree)
		}
		s.places, s.patterns = placesOfPolicy(tree)
		s.restrictedTools = restrictedToolsOf(tree)
		s.readsSubject = s.isPersonal && readsSubject(tree)
		s.tellsHoldersApart = s.mayTellHoldersApart()
		if s.isPersonal {
			s.claims = claimsOf(tree)
			s.labels = labelsReadBy(tree)
		}
		// A policy that names the headers entity reads the request's headers, as with context.headers.
		if slices.Contains(s.conditionEntities, uidHeaders) {
			s.reads[attrHeaders] = true
		}
		if len(list) > 1 {
			s.id = fmt.Sprintf("%s#%d", p.Name, i+1)
		}
		all = append(all, s)
	}
	return all, err
}

func (c *compiled) add(v raftfsm.View, one *statement, of *raftfsm.Policy) *source {
	s := &source{
		statement: one, position: c.count, shadow: of.Shadow, modifyTime: of.ModifyTime,
		groupProviders: groupProvidersOf(one.conditionEntities, v),
	}
	c.count++
	c.byPrincipal[s.principal] = c.byPrincipal[s.principal].with(s)
	for idp := range groupProvidersOf(one.allEntities, v) {
		c.byGroupProvider[idp] = c.byGroupProvider[idp].with(s)
	}
	if s.reads[attrReadOnly] || s.reads[attrDestructive] {
		c.hintReaders = c.hintReaders.with(s)
	}
	if !s.forbid && !s.shadow {
		c.permittedPlaces[s.principal] = append(c.permittedPlaces[s.principal], s.places...)
	}
	if !s.end.IsZero() {
		c.ends = append(c.ends, s.end)
	}
	if (s.forbid || len(s.restrictedTools) > 0) && !s.shadow {
		c.restricting = append(c.restricting, s)
	}
	c.addMentions(one)
	c.hasPersonal = c.hasPersonal || s.isPersonal
	c.readsSubject = c.readsSubject || s.readsSubject
	maps.Copy(c.patterns, s.patterns)
	c.reads.add(s.reads)
	c.claims = append(c.claims, s.claims...)
	return s
}

// scopeOf returns the entity that a scope names, a type with an empty ID, or the zero value for an unconstrained scope.
func scopeOf(scope ast.IsScopeNode) types.EntityUID {
	switch s := scope.(type) {
	case ast.ScopeTypeEq:
		return s.Entity
	case ast.ScopeTypeIn:
		return s.Entity
	case ast.ScopeTypeIsIn:
		return s.Entity
	case ast.ScopeTypeIs:
		return types.EntityUID{Type: s.Type}
	}
	return types.EntityUID{}
}

// unique removes duplicates in place, such as a role that both the agent and the Role resource declare.
func unique[T comparable](list []T) []T {
	seen := make(map[T]struct{}, len(list))
	return slices.DeleteFunc(list, func(item T) bool {
		_, twice := seen[item]
		seen[item] = struct{}{}
		return twice
	})
}

func parse(name, text string) (cedar.PolicyList, error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("the policy has more than %d bytes of Cedar text: split it", MaxBytes)
	}
	list, err := cedar.NewPolicyListFromBytes(name, []byte(text))
	if err != nil {
		return nil, errors.New(readableParseError(strings.ReplaceAll(strings.TrimPrefix(err.Error(), "parser error: "), "<input>", name)))
	}
	if len(list) == 0 {
		return nil, errEmpty
	}
	for _, p := range list {
		if err := checkNames((*ast.Policy)(p.AST())); err != nil {
			at := p.Position()
			return nil, fmt.Errorf("%s:%d:%d: %w", name, at.Line, at.Column, err)
		}
	}
	return list, nil
}

var parseError = regexp.MustCompile(`^parse error at (\S+) ("(?:[^"\\]|\\.)*"): (?:(?:exact )?got (.*) want (.+)|(.+))$`)

// readableParseError rewrites an error from Cedar's parser into a more readable message.
func readableParseError(message string) string {
	m := parseError.FindStringSubmatch(message)
	if m == nil {
		return message
	}
	shown := func(token string) string {
		if token == `""` {
			return "the end of the text"
		}
		return token
	}
	at := m[1]
	near := m[2]
	got := strconv.Quote(m[3])
	want := m[4]
	problem := m[5]
	if want != "" {
		return fmt.Sprintf("%s: expected %q, not %s", at, want, shown(got))
	}
	problem = strings.NewReplacer("expected ident", "expected a name", "invalid primary", "expected a value").Replace(problem)
	return fmt.Sprintf("%s: %s near %s", at, problem, shown(near))
}

var errEmpty = errors.New("the text contains no policy: write at least one permit or forbid")

func errNoAction(id types.String) error {
	return fmt.Errorf(
		"there is no action %q: actions are %s, and the methods that spec.methods of the Cluster lists", id, strings.Join(actions(), ", "),
	)
}

// checkNames refuses unknown entity types and actions, because a forbid with a typo would silently forbid nothing.
func checkNames(p *ast.Policy) (err error) {
	ast.Inspect(eval.PolicyToNode(p), func(n ast.IsNode) bool {
		switch v := n.(type) {
		case ast.NodeValue:
			err = firstError(err, checkValue(v.Value))
		case ast.NodeTypeIs:
			err = firstError(err, checkType(v.EntityType))
		case ast.NodeTypeIsIn:
			err = firstError(err, checkType(v.EntityType))
		}
		return err == nil
	})
	return err
}

func firstError(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

func checkValue(v types.Value) error {
	switch v := v.(type) {
	case types.EntityUID:
		if v.Type == typeAction && !slices.Contains(actions(), string(v.ID)) && !isExtensionMethod(string(v.ID)) {
			return errNoAction(v.ID)
		}
		return checkType(v.Type)
	case types.Set:
		for item := range v.All() {
			if err := checkValue(item); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkType(t types.EntityType) error {
	if !slices.Contains(entityTypes(), t) {
		return fmt.Errorf("there is no entity type %q: types are %s", t, joinTypes())
	}
	return nil
}

func joinTypes() string {
	var names []string
	for _, t := range entityTypes() {
		names = append(names, string(t))
	}
	return strings.Join(names, ", ")
}
