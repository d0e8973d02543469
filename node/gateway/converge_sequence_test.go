package gateway

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// sequence is one random test case: a fixed setup and a list of steps. A step that is impossible in the current state does nothing, so any
// step can be removed to shrink a failing case.
type sequence struct {
	scene
	steps []sequenceStep
}

// scene is the part of a random test case that never changes: the kinds of server, credential and clients.
type scene struct {
	era        serverEra
	credential credentialKind
	// ttl is how long the server allows its tool list to be cached. Only servers of MCP 2026-07-28 report it.
	ttl time.Duration
	// latency is how long the server takes to return each page of its tool list.
	latency time.Duration
	// releasePage is the page of the tool list (1 to 3) on which the server's tools change. 0 means that the list is not paginated.
	releasePage       int
	isRemote          bool
	hasSecondUpstream bool
	// hasEqualAccounts makes the server list the same tools for the first account of each user.
	hasEqualAccounts bool
	profiles         [4]editorProfile
}

type serverEra string

const (
	modernServer    serverEra = "modern"
	sessionServer   serverEra = "legacy"
	statelessServer serverEra = "stateless legacy"
)

type credentialKind string

const (
	sharedKey     credentialKind = "a shared key"
	userAssertion credentialKind = "identity assertions"
	// With userAccounts, each user connects their own upstream account. "ann" starts with one, and "bob" only with hasEqualAccounts.
	userAccounts credentialKind = "users' accounts"
)

type editorProfile struct {
	userName, declared string
	isModern           bool
	// firstNode is the node at which a client with a session starts. Stateless clients stay at node 0.
	firstNode int
}

type sequenceStep struct {
	action stepAction
	// editor is the index of the simulated client that the action affects. Actions on a user affect that client's user.
	editor int
	pause  time.Duration // pause is the time to wait after the action.
}

type stepAction string

const (
	editorStarts         stepAction = "EDITOR starts, listens and lists"
	editorStartsWithList stepAction = "EDITOR starts and lists, but does not listen yet"
	editorLists          stepAction = "EDITOR lists"
	editorCalls          stepAction = "EDITOR calls a tool"
	editorAddsTool       stepAction = "EDITOR calls a tool that adds another to its session"
	editorClosesStream   stepAction = "EDITOR closes its stream"
	editorOpensStream    stepAction = "EDITOR opens a new stream without listing"
	editorMoves          stepAction = "EDITOR, if it has a session, opens a new stream at the other node"
	editorQuits          stepAction = "EDITOR ends its session and leaves"
	editorVanishes       stepAction = "EDITOR leaves without ending its session"

	userConnects      stepAction = "USER connects a new account"
	userRefreshes     stepAction = "USER's token is refreshed"
	userDisconnects   stepAction = "USER disconnects the account"
	userChangesGroup  stepAction = "USER joins or leaves the guests"
	policyTogglesUser stepAction = "a policy bars USER from the upstream, or ceases to"
	policyTogglesTool stepAction = "a policy hides a tool, or ceases to"
	upstreamIsEdited  stepAction = "the upstream gets another timeout"
	upstreamMoves     stepAction = "the upstream gets another URL"

	serverChanges           stepAction = "the server announces new tools"
	serverChangesForCapable stepAction = "the server announces new tools to clients with elicitation"
	serverChangesDuringList stepAction = "the server will announce new tools during its next list"
	serverAnnouncesNothing  stepAction = "the server announces a change that is none"
	serverIsRedeployed      stepAction = "the server restarts at once with new tools"
	serverIsReloaded        stepAction = "the server has new tools and breaks its streams, but keeps its sessions"
	serverStops             stepAction = "the server stops"
	serverReturns           stepAction = "the server returns"
	serverAnswers429        stepAction = "the server answers lists with 429 for 5s"
	serverAnswers502        stepAction = "the server answers lists with 502 for 5s"
)

func oneOf[T comparable](random *rand.Rand, choices ...T) T {
	return choices[random.IntN(len(choices))]
}

func randomScene(random *rand.Rand) scene {
	s := scene{
		era:         oneOf(random, modernServer, modernServer, sessionServer, sessionServer, statelessServer),
		credential:  oneOf(random, sharedKey, sharedKey, sharedKey, userAssertion, userAccounts, userAccounts),
		latency:     oneOf(random, 0, 200*time.Millisecond, 200*time.Millisecond, 7*time.Second),
		releasePage: oneOf(random, 0, 0, 0, 1, 2, 3),
		isRemote:    random.IntN(4) == 0, hasSecondUpstream: random.IntN(4) == 0, hasEqualAccounts: random.IntN(2) == 0,
	}
	if s.era == modernServer {
		s.ttl = oneOf(random, 0, time.Minute, time.Hour)
	}
	for i := range s.profiles {
		s.profiles[i] = editorProfile{
			userName: oneOf(random, "ann", "ann", "bob"), isModern: random.IntN(2) == 0,
			declared: oneOf(random, `{}`, `{}`, `{"elicitation":{}}`, `{"elicitation":{},"roots":{}}`),
		}
		if !s.profiles[i].isModern {
			s.profiles[i].firstNode = oneOf(random, 0, 0, 1)
		}
	}
	return s
}

// randomSequence generates a test case from a seed. It varies the number of steps, because in a long case a later step often refreshes a
// wrong tool list, and so hides the bug.
func randomSequence(seed uint64) sequence {
	random := rand.New(rand.NewPCG(seed, 0))
	s := sequence{scene: randomScene(random)}
	actions := []stepAction{
		editorLists, editorLists, editorCalls, editorCalls, editorClosesStream, editorOpensStream, editorOpensStream, editorQuits, editorVanishes,
		userChangesGroup, policyTogglesUser, policyTogglesTool, upstreamIsEdited, upstreamMoves,
		serverChanges, serverChanges, serverChangesForCapable, serverChangesDuringList, serverAnnouncesNothing,
		serverIsRedeployed, serverIsReloaded, serverStops, serverAnswers429, serverAnswers502,
	}
	if s.era == sessionServer {
		actions = append(actions, editorAddsTool, editorAddsTool, editorAddsTool)
	}
	if s.credential == userAccounts {
		actions = append(actions, userConnects, userConnects, userConnects, userRefreshes, userRefreshes, userDisconnects, editorCalls)
	}
	if random.IntN(2) == 0 {
		actions = append(actions, slices.Repeat([]stepAction{editorMoves}, 8)...)
	}
	editors, isRunning, isDown := 1+random.IntN(len(s.profiles)), map[int]bool{}, false
	for range 4 + random.IntN(16) {
		step := sequenceStep{action: oneOf(random, actions...), editor: random.IntN(editors)}
		step.pause = oneOf(random, 0, 10*time.Millisecond, 400*time.Millisecond, time.Second, 3*time.Second, 25*time.Second, 90*time.Second)
		if random.IntN(100) == 0 {
			step.pause = modernUseTime + time.Minute
		}
		switch {
		case !isRunning[step.editor] && random.IntN(4) > 0:
			step.action = oneOf(random, editorStarts, editorStarts, editorStarts, editorStartsWithList)
			isRunning[step.editor] = true
		case isDown && random.IntN(2) == 0:
			step.action = oneOf(random, serverReturns, serverIsRedeployed)
			isDown = false
		case step.action == serverStops:
			isDown = true
		case step.action == editorQuits, step.action == editorVanishes:
			isRunning[step.editor] = false
		}
		s.steps = append(s.steps, step)
	}
	return s
}

// simplifications returns the variants of the test case s that have one step removed or one setting simplified. They are used
// to shrink a failing case.
func (s sequence) simplifications() (simpler []sequence) {
	add := func(simplify func(*sequence)) {
		c := sequence{s.scene, slices.Clone(s.steps)}
		simplify(&c)
		if c.scene != s.scene || !slices.Equal(c.steps, s.steps) {
			simpler = append(simpler, c)
		}
	}
	for i := range slices.Backward(s.steps) {
		add(func(c *sequence) { c.steps = slices.Delete(c.steps, i, i+1) })
	}
	add(func(c *sequence) { c.isRemote = false })
	add(func(c *sequence) { c.hasSecondUpstream = false })
	add(func(c *sequence) { c.credential = sharedKey })
	add(func(c *sequence) { c.releasePage = 0 })
	add(func(c *sequence) { c.latency = 0 })
	add(func(c *sequence) { c.ttl = 0 })
	for i, step := range s.steps {
		add(func(c *sequence) { c.steps[i].pause = time.Second })
		if step.action == editorStarts || step.action == editorStartsWithList {
			add(func(c *sequence) { c.steps[i].action = editorStarts })
			add(func(c *sequence) { c.profiles[step.editor].declared = `{}` })
		}
	}
	return simpler
}

func (s sequence) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "  %s server with %s, ttl=%v latency=%v releasePage=%d isRemote=%t hasSecondUpstream=%t hasEqualAccounts=%t\n",
		s.era, s.credential, s.ttl, s.latency, s.releasePage, s.isRemote, s.hasSecondUpstream, s.hasEqualAccounts)
	for _, step := range s.steps {
		fmt.Fprintf(&text, "  %s; wait %v\n", s.describe(step), step.pause)
	}
	return text.String()
}

func (s scene) describe(step sequenceStep) string {
	p := s.profiles[step.editor]
	era := map[bool]string{true: "modern", false: "legacy"}[p.isModern]
	editor := fmt.Sprintf("editor %d (%s, %s, %s, from node %d)", step.editor, p.userName, era, p.declared, p.firstNode)
	return strings.NewReplacer("EDITOR", editor, "USER", p.userName).Replace(string(step.action))
}
