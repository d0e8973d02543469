package policy

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// An audience is the callers whom the policies of one upstream cannot tell apart: their agents and their users match the same of the
// agents, users, groups and roles that those policies name. One result of MayList or MayUse serves a whole audience, so the cache grows
// with the policies and not with the number of people.

// mention is a principal scope that the policies name: an agent, a user, a group, a role, a provider, a type or any principal.
type mention struct {
	number      uint32 // identifies the scope within a snapshot, from 1
	hasPersonal bool   // the scope holds a personal statement at some place
}

// placeMentions has the numbers of the scopes that the statements of one place name. A value is true if the scope holds a personal
// statement there.
type placeMentions map[uint32]bool

// addMentions records the principal scopes that a statement names.
func (c *compiled) addMentions(s *statement) {
	c.addMention(s.principal, s.places, s.isPersonal)
	for _, uid := range s.conditionEntities {
		if isPrincipalScope(uid) {
			c.addMention(uid, s.places, false)
		}
	}
}

func (c *compiled) addMention(scope types.EntityUID, places []place, isPersonal bool) {
	m, ok := c.mentions[scope]
	if !ok {
		m = mention{number: uint32(len(c.mentions) + 1)}
	}
	m.hasPersonal = m.hasPersonal || isPersonal
	c.mentions[scope] = m
	for _, p := range places {
		if c.mentionsAt[p] == nil {
			c.mentionsAt[p] = placeMentions{}
		}
		c.mentionsAt[p][m.number] = c.mentionsAt[p][m.number] || isPersonal
	}
}

// audienceOf identifies the audience of a request at r.Upstream. ok is false if a result may hold for this caller alone.
func (c *compiled) audienceOf(r *Request) (audience string, ok bool) {
	if r.GroupsUnknown != "" {
		return "", false
	}
	places := c.placesOf(r.Upstream)
	id, ok := c.appendMentioned(make([]byte, 0, 64), c.mentionsOfAgent(r), places)
	if ok && r.User != "" {
		id, ok = c.appendMentioned(id, c.mentionsOfUser(r), places)
	}
	return string(id), ok
}

// mentionsOf returns the mentions of the scopes that match an agent or user, at any upstream.
func (c *compiled) mentionsOf(r *Request, who types.EntityUID) (found []mention) {
	for _, scope := range c.appendHolders(make([]types.EntityUID, 0, 8), r, who) {
		if m, isNamed := c.mentions[scope]; isNamed {
			found = append(found, m)
		}
	}
	return found
}

func (c *compiled) mentionsOfAgent(r *Request) []mention {
	return c.mentionsOf(r, types.NewEntityUID(typeAgent, types.String(r.Agent)))
}

// userIDs are the ids that a user has in one reading.
type userIDs struct{ own, assumed string }

// userMentions is the result of mentionsOf for a user with these groups.
type userMentions struct {
	groups   []string
	mentions []mention
}

// maxRecentUsers needs to cover only the users whose lists are being built at the same time.
const maxRecentUsers = 1024

// mentionsOfUser is mentionsOf for the request's user. It remembers the result, because one list asks for each upstream several times, and
// would otherwise look up dozens of groups each time.
func (c *compiled) mentionsOfUser(r *Request) []mention {
	ids := userIDs{r.User, r.AssumedID}
	if known, ok := c.recentUsers.Get(ids); ok && slices.Equal(known.groups, r.Groups) {
		return known.mentions
	}
	found := c.mentionsOf(r, types.NewEntityUID(typeUser, types.String(r.User)))
	if len(r.Groups) <= maxCachedGroups {
		c.recentUsers.Put(ids, userMentions{r.Groups, found})
	}
	return found
}

// appendMentioned appends the numbers of the scopes that are named at the places, and then a zero. ok is false if one of them holds a
// personal statement there.
func (c *compiled) appendMentioned(id []byte, mentions []mention, places []place) (_ []byte, ok bool) {
	numbers := make([]uint32, 0, 16)
	for _, p := range places {
		named := c.mentionsAt[p]
		for _, m := range mentions {
			isPersonal, isNamedHere := named[m.number]
			if isPersonal {
				return nil, false
			}
			if isNamedHere {
				numbers = append(numbers, m.number)
			}
		}
	}
	slices.Sort(numbers)
	for _, number := range slices.Compact(numbers) {
		id = binary.AppendUvarint(id, uint64(number))
	}
	return append(id, 0), true
}

// isPersonal reports whether a policy's conditions may read more about a caller than whether it is, or is in, an entity that they name.
// Examples are a user's email, an agent's labels, a workload's claims and the caller's address.
func isPersonal(p *ast.Policy) (found bool) {
	for _, condition := range p.Conditions {
		ast.Inspect(ast.NewNode(condition.Body), func(n ast.IsNode) bool {
			if isMembershipTest(n) {
				return false
			}
			switch v := n.(type) {
			case ast.NodeTypeHas:
				if isContext(v.Arg) && v.Value != attrNetwork {
					return false
				}
			case ast.NodeTypeAccess:
				if isContext(v.Arg) && v.Value != attrNetwork && v.Value != attrWorkload && v.Value != attrOnBehalfOf {
					return false
				}
			case ast.NodeTypeVariable:
				found = found || isCaller(v) || isContext(v)
			case ast.NodeValue: // the attributes of a named agent or user come from the request
				entity, _ := v.Value.(types.EntityUID)
				found = found || isCallerType(entity.Type)
			}
			return !found
		})
	}
	return found
}

// isMembershipTest reports whether an expression compares the agent or the user with a type or with literals.
func isMembershipTest(n ast.IsNode) bool {
	switch v := n.(type) {
	case ast.NodeTypeEquals:
		return isCaller(v.Left) && literals(v.Right) != nil
	case ast.NodeTypeNotEquals:
		return isCaller(v.Left) && literals(v.Right) != nil
	case ast.NodeTypeIn:
		return isCaller(v.Left) && literals(v.Right) != nil
	case ast.NodeTypeIs:
		return isCaller(v.Left)
	case ast.NodeTypeIsIn:
		return isCaller(v.Left) && literals(v.Entity) != nil
	}
	return false
}

// isCaller reports whether an expression is principal or context.onBehalfOf.
func isCaller(n ast.IsNode) bool {
	switch v := n.(type) {
	case ast.NodeTypeVariable:
		return v.Name == "principal"
	case ast.NodeTypeAccess:
		return isContext(v.Arg) && v.Value == attrOnBehalfOf
	}
	return false
}

func isCallerType(t types.EntityType) bool { return t == typeAgent || t == typeUser }

// isPrincipalScope reports whether an agent or user can be, or be in, an entity.
func isPrincipalScope(uid types.EntityUID) bool {
	return isCallerType(uid.Type) || uid.Type == typeGroup || uid.Type == typeRole || uid.Type == typeProvider
}

// ListClass names the requests to which MayList gives the same answers at r.Upstream. ok is false if those may depend on the caller's own
// attributes, on headers or on the time.
func (e *Engine) ListClass(r Request) (class string, ok bool) {
	c := e.load(r.Version)
	name := fmt.Appendf(nil, "%d %d %s", c.index, c.periodOf(r.Time), r.Era)
	ok = c.passesEachReading(r, func(r Request) bool {
		key := c.audienceKey(&r)
		name = fmt.Appendf(name, " %t %x", key.isInteractive, key.audience)
		key.action = "class" // no MCP method has this name
		return key.audience != "" && c.listed.getOrDecide(c, key, &r, func(q *query) (result, isStable bool) {
			return !q.holdsVolatileStatement(), true
		})
	})
	return string(name), ok
}

func (q *query) holdsVolatileStatement() bool {
	return slices.ContainsFunc(principals(q.Request), func(who principal) bool {
		return slices.ContainsFunc(q.heldBy(who.uid), func(s *source) bool { return s.reads.volatile() })
	})
}

// ReadsTime reports whether a decision under this version can change with the time alone, other than at NextEnd.
func (v Version) ReadsTime() bool { return v.compiled.reads[attrTime] }

// ReadsNetwork reports whether a decision under this version can depend on the caller's address.
func (v Version) ReadsNetwork() bool { return v.compiled.reads[attrNetwork] }
