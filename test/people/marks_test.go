package people

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// People read and send mail with all kinds of tokens, while the node restarts and the agents are edited. The model is the time of the last
// read in each memory: a person has one for their sign-ins and own tokens, and every other agent has one for each person.
func TestRuleThatRemembersFollowsThePerson(t *testing.T) {
	prepare(t)
	r := newRunner(t, slog.DiscardHandler)
	for seed := range uint64(3) {
		mailroom := &mailroom{random: rand.New(rand.NewPCG(seed, 2)), lastReads: map[memory]read{}, counts: r.outcomes}
		if d := r.inNewWorld(mailroom.play); d != nil {
			t.Fatalf("seed %d: %s\n%s\nafter these steps:\n%s", seed, d.summary, d.detail, strings.Join(mailroom.steps, "\n"))
		}
	}
	for _, situation := range []string{allowed, denied, "denied after another agent's read", "denied after a former agent's read"} {
		if r.outcomes[situation] == 0 {
			t.Errorf("no mail was %s, so the histories prove too little", situation)
		}
	}
}

const markWindow = time.Minute

type mailroom struct {
	*world
	random    *rand.Rand
	callers   []callerToken
	lastReads map[memory]read
	// withdrawn are the agents through which people can no longer call.
	withdrawn []string
	counts    map[string]int
	steps     []string
}

// memory has an agent unless it is the person's own.
type memory struct{ user, agent string }

type read struct {
	time  time.Time
	agent string
}

func memoryOf(c callerToken) memory {
	if slices.Contains([]string{builtInAgent, chosenAgent, scriptsAgent}, c.agent) {
		return memory{user: c.caller}
	}
	return memory{c.caller, c.agent}
}

func (m *mailroom) play(w *world) {
	m.world = w
	m.change(object{"documents": []object{
		document("Cluster", "default", object{"publicURL": publicURL, "registration": true, "accessTokenLifetime": "1h"}),
		document("Policy", "after", object{"deny": []object{{
			"everyone": true, "tools": []string{"wiki/send"}, "after": object{"tools": []string{"wiki/read"}, "within": markWindow.String()},
		}}}),
	}})
	m.giveTokens(builtInAgent, w.approveEditor)
	m.giveTokens(scriptsAgent, w.createToken)
	m.giveTokens(botAgent, w.issue)
	m.giveTokens("chat", w.present)
	m.giveTokens("chat", w.trade)
	w.registerEditor()
	m.change(object{"documents": []object{document("Agent", chosenAgent, object{"clients": []string{w.editorID}})}})
	m.giveTokens(chosenAgent, w.approveEditor)
	for round := range 12 {
		m.read(pick(m.random, m.callers))
		switch round {
		case 3:
			w.restart(step{})
		case 6:
			m.withdraw(scriptsAgent)
		case 9:
			m.withdraw(chosenAgent)
		}
		for _, c := range m.callers {
			m.send(c)
		}
		// The pauses add up to less than the window, or to more than the window and a mark's span.
		time.Sleep(pick(m.random, []time.Duration{markWindow * 4 / 10, markWindow * 12 / 10}))
	}
}

func (m *mailroom) change(request object) {
	request["yes"] = true
	m.admin("changes", request).expect(true)
}

func (m *mailroom) giveTokens(agent string, issue func(step) bool) {
	for _, name := range []string{"ada", "bob"} {
		issue(step{arguments: map[string]string{"who": name}})
		m.callers = append(m.callers, callerToken{m.tokens[len(m.tokens)-1], "corp#" + name, agent})
	}
}

// withdraw takes the self-service or the app from an agent, right after a person has read through it.
func (m *mailroom) withdraw(agent string) {
	isOfAgent := func(c callerToken) bool { return c.agent == agent }
	m.read(m.callers[slices.IndexFunc(m.callers, isOfAgent)])
	m.steps = append(m.steps, "withdraw "+agent)
	m.change(object{"documents": []object{document("Agent", agent, object{})}})
	m.callers = slices.DeleteFunc(m.callers, isOfAgent)
	m.withdrawn = append(m.withdrawn, agent)
}

func (m *mailroom) read(c callerToken) {
	m.steps = append(m.steps, fmt.Sprintf("%s: %s reads through %s", time.Now().Format(time.TimeOnly), c.caller, c.agent))
	if outcome, r := m.call(c.token, "wiki", "read"); outcome != allowed {
		panic(difference{"a read is " + outcome, r.String()})
	}
	m.lastReads[memoryOf(c)] = read{time.Now(), c.agent}
}

func (m *mailroom) send(c callerToken) {
	last := m.lastReads[memoryOf(c)]
	want := allowed
	if time.Since(last.time) < markWindow {
		want = denied
	}
	got, r := m.call(c.token, "wiki", "send")
	predicted := m.checkPolicy(object{"agent": c.agent, "user": c.caller, "item": "send"})
	if got != want || predicted != want {
		summary := fmt.Sprintf("the mail of %s through %s is %s, and %s by `policy check`, want %s", c.caller, c.agent, got, predicted, want)
		panic(difference{summary, r.String()})
	}
	m.counts[want]++
	if want == denied && last.agent != c.agent {
		m.counts["denied after another agent's read"]++
	}
	if want == denied && slices.Contains(m.withdrawn, last.agent) {
		m.counts["denied after a former agent's read"]++
	}
}
