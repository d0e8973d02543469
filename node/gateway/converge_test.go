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

// Once changes stop, a client that listens at /mcp has the tools that it may use. The test plays random sequences of changes, and judges
// only what the clients and the server see. This file holds the promises, and converge_sequence_test.go the steps.
func TestListeningClientsConvergeOnTheirPermittedTools(t *testing.T) {
	t.Parallel()
	playSequences(t, numberFromEnv(t, "CONVERGE_SEED", 1), numberFromEnv(t, "CONVERGE_SEQUENCES", 15))
}

func TestListeningClientsGetTheirPermittedToolsWithMoreSeeds_Long(t *testing.T) {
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
	// settleTime allows for several backoffs of a minute, one after the other.
	settleTime  = 4 * time.Minute
	silenceTime = 2 * time.Minute

	// These times are from docs/reference/mcp.md. A legacy client's call keeps an upstream watched for two hours, which is longer than any
	// sequence.
	modernUseTime   = 10 * time.Minute
	defaultListTime = time.Minute
)

// violation describes the first invariant that a sequence has broken.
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
		if found == nil { // After the calls that checkTools made, the gateway watches every upstream.
			w.pass(2 * time.Minute)
			found = w.checkTools()
		}
		if found != nil {
			found.sequence, found.trace = s, slices.Clone(w.trace)
		}
	})
	return found
}

// shrink simplifies the sequence for as long as it breaks the same promise.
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
	if len(w.runningEditors()) == 0 { // Without a running editor, there would be no tools to check.
		w.perform(sequenceStep{action: editorStarts, pause: time.Second})
	}
	w.note("changes stop")
	w.server.down.Store(false)
	w.server.changesDuringList = false
	for _, e := range w.runningEditors() {
		e.openStream()
	}
	w.pass(settleTime)
	// The gateway stops watching an upstream modernUseTime after a modern client's call. That can cause traffic, so it
	// must not happen during the checks.
	endsNearChecks := func(use time.Time) bool { return time.Until(use.Add(modernUseTime)).Abs() <= silenceTime+time.Minute }
	for minutes := 0; minutes < 30 && slices.ContainsFunc(w.modernUses, endsNearChecks); minutes++ {
		w.pass(time.Minute)
	}
}

// checkCost finds loops and missing backoffs. The exact costs are the subject of population_test.go and idle_clients_test.go.
func (w *world) checkCost(steps int) *violation {
	// A step can take tools away, and their return is a second change.
	for _, e := range w.runningEditors() {
		if limit := 2 * steps; e.notifications > limit {
			return &violation{kind: "too many notifications", detail: fmt.Sprintf("%s got %d, want at most %d", e.name, e.notifications, limit)}
		}
	}
	// A step may cost each editor a new session with its stream, the gateway's list and the editor's own.
	const sessionRequests = 4
	if limit := (w.editorSteps + 2) * (sessionRequests + 2*w.server.pageCount()); w.server.work > limit {
		return &violation{kind: "too many requests", detail: fmt.Sprintf("the server got %d, want at most %d", w.server.work, limit)}
	}
	return nil
}

// checkSilence requires that neither time, a token's refresh nor an unrelated policy causes any traffic.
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

// mayConfuseModernClients reports whether one caller's modern clients may have got different releases that no stream has announced. The
// gateway cannot tell which of them listens, so any policy then causes a notification.
func (w *world) mayConfuseModernClients() bool {
	isModern := func(e *modelEditor) bool { return e.isModern }
	return w.credential != sharedKey && len(w.server.formerReleases) > 0 && slices.ContainsFunc(w.runningEditors(), isModern)
}

// checkTools compares each editor's tools with those of the upstream session in which its next call runs. The call comes after the
// tools are read, because it may repair them.
func (w *world) checkTools() *violation {
	w.note("tools are checked")
	tools, releases := map[*modelEditor][]string{}, map[*modelEditor][]toolRelease{}
	for _, e := range w.runningEditors() {
		tools[e], releases[e] = e.tools, w.permittedReleases(e)
	}
	for _, e := range w.runningEditors() { // one at a time, because after an outage calls fail until the first has succeeded
		e.enqueue(func() { e.callTool("kept") })
		w.pass(time.Second)
	}
	w.pass(30 * time.Second)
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

// permittedReleases applies the manual's limit: an upstream that can tell users apart is watched only after a call. Without one, the
// editor may keep any release that a cache could hold at its last list.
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
		// A stateless server does not remember the capabilities from the handshake.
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
