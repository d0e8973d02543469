package gateway

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The test makes random changes to policies, users and the server. Once the changes stop, every client with a notification stream at /mcp
// must end up with exactly the tools that it may use. This file has the checks, and converge_sequence_test.go generates the changes.
func TestListeningClientsConvergeOnTheirPermittedTools(t *testing.T) {
	t.Parallel()
	playSequences(t, numberFromEnv(t, "CONVERGE_SEED", 1), numberFromEnv(t, "CONVERGE_SEQUENCES", 15))
}

func TestClientsEndUpWithTheirPermittedToolsInManyRandomScenarios_Long(t *testing.T) {
	t.Parallel()
	playSequences(t, 16, 85)
}

func playSequences(t *testing.T, first, count uint64) {
	for i := range count {
		seed := first + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			found := randomSequence(seed).play(t)
			if found == nil {
				return
			}
			found = found.shrink(t)
			t.Errorf("%s: %s\n\nshrunk sequence:\n%v\ntrace:\n%s\n\n"+
				"The seed fixes neither jitter nor scheduling, so replay it several times:\n"+
				"CONVERGE_SEED=%d CONVERGE_SEQUENCES=1 go test ./node/gateway -run Converge -count 20 -failfast",
				found.kind, found.detail, found.sequence, strings.Join(found.trace, "\n"), seed)
		})
	}
}

func numberFromEnv(t *testing.T, name string, fallback uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(fallback)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

const (
	// settleTime is how long the gateway gets to update all clients after the last change. It covers several consecutive
	// retry delays of one minute.
	settleTime  = 4 * time.Minute
	silenceTime = 2 * time.Minute

	// modernUseTime is how long the gateway watches an upstream for changes after a stateless client's call. defaultListTime is how long a
	// tool list is cached by default. Both values are from docs/reference/mcp.md.
	modernUseTime   = 10 * time.Minute
	defaultListTime = time.Minute
)

// violation describes the first check that failed in a random test case, with the steps and the trace that led to it.
type violation struct {
	kind, detail string
	sequence     sequence
	trace        []string
}

func (s sequence) play(t *testing.T) (found *violation) {
	withRig(t, func(_ *testing.T, r *rig) {
		w := newWorld(r, s.scene)
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, step := range s.steps {
			w.perform(step)
		}
		w.settle()
		found = cmp.Or(w.checkCost(len(s.steps)), w.checkSilence(), w.checkTools())
		// Check the editors' tool lists again. The first check made tool calls, which make the gateway watch the upstream for changes. So this
		// time the lists must be up to date.
		if found == nil {
			w.pass(2 * time.Minute)
			found = w.checkTools()
		}
		if found != nil {
			found.sequence, found.trace = s, slices.Clone(w.trace)
		}
	})
	return found
}

// shrink simplifies a failing test case step by step, for as long as it still fails the same check.
func (v *violation) shrink(t *testing.T) *violation {
	smallest := v
	for i := 0; i < len(smallest.sequence.simplifications()); {
		if found := smallest.sequence.simplifications()[i].play(t); found != nil && found.kind == v.kind {
			smallest = found
		} else {
			i++
		}
	}
	if smallest == v {
		return v
	}
	return smallest.shrink(t)
}

// settle clears all injected faults, opens every editor's stream, and waits for the gateway to catch up.
func (w *world) settle() {
	// Start an editor if none is running, because the checks need at least one client's tool list.
	if len(w.runningEditors()) == 0 {
		w.perform(sequenceStep{action: editorStarts, pause: time.Second})
	}
	w.note("changes stop")
	w.server.down.Store(false)
	w.server.changesDuringList = false
	for _, e := range w.runningEditors() {
		e.openStream()
	}
	w.pass(settleTime)
	// The gateway may send requests when it stops watching an idle upstream, modernUseTime after its last use. Wait until that moment is not
	// near, because checkSilence expects no requests.
	endsNearChecks := func(use time.Time) bool { return time.Until(use.Add(modernUseTime)).Abs() <= silenceTime+time.Minute }
	for minutes := 0; minutes < 30 && slices.ContainsFunc(w.modernUses, endsNearChecks); minutes++ {
		w.pass(time.Minute)
	}
}

// checkCost puts generous limits on the numbers of notifications and upstream requests, to detect loops and missing backoffs. Tighter
// limits are tested in population_test.go and idle_clients_test.go.
func (w *world) checkCost(steps int) *violation {
	// Allow two notifications per step, because one step, such as an outage, can make tools disappear and later return.
	for _, e := range w.runningEditors() {
		if limit := 2 * steps; e.notifications > limit {
			return &violation{kind: "too many notifications", detail: fmt.Sprintf("%s got %d, want at most %d", e.name, e.notifications, limit)}
		}
	}
	// For each step and editor, allow the requests that open one upstream session and its stream, plus two fetches of the tool list: one by
	// the gateway and one by the editor.
	const sessionRequests = 4
	if limit := (w.editorSteps + 2) * (sessionRequests + 2*w.server.pageCount()); w.server.work > limit {
		return &violation{kind: "too many requests", detail: fmt.Sprintf("the server got %d, want at most %d", w.server.work, limit)}
	}
	return nil
}

// checkSilence checks that an idle gateway sends no upstream requests and no notifications, even when tokens are refreshed or an
// unrelated policy is added.
func (w *world) checkSilence() *violation {
	w.note("silence begins")
	traffic := func() (requests, notifications int) {
		for _, e := range w.runningEditors() {
			notifications += e.notifications
		}
		return w.server.work, notifications
	}
	requestsBefore, notificationsBefore := traffic()
	w.pass(silenceTime / 2)
	w.note("tokens are refreshed, and an unrelated policy is added")
	for _, user := range w.users {
		w.refreshAccount(user)
	}
	if !w.mayConfuseModernClients() {
		w.policy("unrelated", `forbid (principal == Agent::"Other", action, resource);`)
	}
	w.pass(silenceTime / 2)
	if requests, notifications := traffic(); requests != requestsBefore || notifications != notificationsBefore {
		return &violation{kind: "no silence", detail: fmt.Sprintf("got %d requests and %d notifications, want none",
			requests-requestsBefore, notifications-notificationsBefore)}
	}
	return nil
}

// mayConfuseModernClients reports whether one user's stateless clients may hold different versions of the tool list. The gateway cannot
// tell those clients apart, so it may then notify them after any policy change, even an unrelated one.
func (w *world) mayConfuseModernClients() bool {
	isModern := func(e *modelEditor) bool { return e.isModern }
	return w.credential != sharedKey && len(w.server.formerReleases) > 0 && slices.ContainsFunc(w.runningEditors(), isModern)
}

// checkTools checks that each editor has exactly the tools that it may use. The expected tools depend on the editor's upstream session,
// so each editor calls a tool to identify its session. The lists are saved first, because that call could refresh a wrong list.
func (w *world) checkTools() *violation {
	w.note("tools are checked")
	tools, releases := map[*modelEditor][]string{}, map[*modelEditor][]toolRelease{}
	for _, e := range w.runningEditors() {
		tools[e], releases[e] = e.tools, w.permittedReleases(e)
	}
	// The editors call one at a time, because after an outage the circuit breaker refuses other calls until the first has succeeded.
	for _, e := range w.runningEditors() {
		e.enqueue(func() { e.callTool("kept") })
		w.pass(time.Second)
	}
	w.pass(45 * time.Second) // a call may wait for three slow pages, and so may its repeat after a lost session
	for _, e := range w.runningEditors() {
		if !e.user.isBarred && !w.mustConnect(e.user) && time.Since(e.lastCall) > time.Minute {
			return &violation{kind: "failed call", detail: e.name + " cannot call a permitted tool"}
		}
		if !slices.ContainsFunc(releases[e], func(r toolRelease) bool { return slices.Equal(tools[e], w.usableTools(e, r)) }) {
			return &violation{kind: "wrong tools", detail: fmt.Sprintf("%s has %v, want %v", e.name, tools[e], w.usableTools(e, w.server.release))}
		}
	}
	return nil
}

// permittedReleases returns the versions of the server's tool list that the test accepts for this editor. Normally only the current
// version is accepted. With per-user credentials, the gateway watches for tool changes only after a tool call. An editor without a recent
// call may therefore still have an older, cached version.
func (w *world) permittedReleases(e *modelEditor) []toolRelease {
	permitted := []toolRelease{w.server.release}
	isInUse := e.lastCall.After(e.user.lastReset) && (!e.isModern || time.Since(e.lastCall) < modernUseTime)
	if w.credential == sharedKey || isInUse {
		return permitted
	}
	maxAge := max(w.ttl, defaultListTime) + time.Duration(w.server.pageCount())*w.latency
	for _, r := range w.server.formerReleases {
		if e.lastList.Sub(r.replaced) <= maxAge {
			permitted = append(permitted, r)
		}
	}
	return permitted
}

func (w *world) usableTools(e *modelEditor, release toolRelease) (names []string) {
	switch {
	case e.user.isBarred:
	case w.mustConnect(e.user):
		names = append(names, "u__connect_u")
	default:
		viewer := toolViewer{host: w.server.host, account: e.user.account, session: e.upstreamSession}
		// A server without sessions forgets the client's capabilities after the handshake, so it never lists the tools that need elicitation.
		viewer.canElicit = canElicit(e.capabilities) && w.era != statelessServer
		for _, name := range slices.Concat(w.server.toolPages(release, viewer)...) {
			if isForbidden := (name == "secret" && w.hidesSecret) || (name == "internal" && e.user.isGuest); !isForbidden {
				names = append(names, "u__"+name)
			}
		}
	}
	if w.hasSecondUpstream {
		names = append(names, "steady__t")
	}
	slices.Sort(names)
	return names
}
