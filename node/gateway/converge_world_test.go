package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// world is the simulation in which a random test case runs: two nodes, an upstream server, users, and the users' editors as MCP clients.
type world struct {
	*rig
	scene
	began time.Time
	nodes [2]*Gateway

	// mu protects the fields below, including the state inside the server, the users and the editors. The simulation's goroutines release
	// it only while they block.
	mu     sync.Mutex
	server *modelServer
	users  map[string]*modelUser
	// editors has a slot for each simulated client. A slot is nil while its client is not running.
	editors     []*modelEditor
	hidesSecret bool
	// modernUses records each time at which a stateless client may have used the upstream. The test derives from it when the gateway
	// stops watching that upstream.
	modernUses []time.Time
	// editorSteps is the number of running editors, summed over all steps. The higher it is, the more upstream requests the test allows.
	editorSteps int
	trace       []string
}

func newWorld(r *rig, s scene) *world {
	w := &world{rig: r, scene: s, began: time.Now(), editors: make([]*modelEditor, len(s.profiles))}
	r.config.ConnectURL = func(string, identity.Caller, credential.Question) string { return "https://gw.example/connect/u" }
	r.useCredentials(storedAccounts{r})
	r.allowAssertions()
	w.server = newModelServer(w)
	r.upstream("u", w.server.server)
	r.edit(func(u *raftfsm.Upstream) {
		u.URL = w.server.url()
		u.Assertion.Enabled = s.credential == userAssertion
		if s.credential == userAccounts {
			u.Grant = raftfsm.GrantAuthorizationCode
		}
	})
	if s.isRemote {
		r.moveToAnotherRegion()
	}
	if s.hasSecondUpstream {
		r.upstream("steady", &server{modern: true})
	}
	provider := raftfsm.IdentityProvider{Name: "corp", Issuer: mintProvider, ClientID: "sallyport", GroupsClaim: "groups"}
	r.apply(&raftfsm.PutIdentityProvider{Provider: provider})
	r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}})
	r.policy("users", `permit (principal is User, action, resource);`)
	r.policy("guests", `forbid (principal in Group::"corp#guests", action, resource == Tool::"u/internal");`)
	w.users = map[string]*modelUser{"ann": w.newUser("ann"), "bob": w.newUser("bob")}
	w.connectAccount(w.users["ann"])
	if s.hasEqualAccounts {
		w.connectAccount(w.users["bob"])
	}
	w.nodes = [2]*Gateway{r.gateway, r.startNode()}
	return w
}

func (w *world) note(event string) {
	w.trace = append(w.trace, fmt.Sprintf("%9.3fs %s", time.Since(w.began).Seconds(), event))
}

func (w *world) unlocked(wait func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	wait()
}

func (w *world) pass(d time.Duration) {
	w.unlocked(func() {
		time.Sleep(d)
		synctest.Wait()
	})
}

func (w *world) runningEditors() []*modelEditor {
	return slices.DeleteFunc(slices.Clone(w.editors), func(e *modelEditor) bool { return e == nil })
}

func (w *world) perform(step sequenceStep) {
	w.note("STEP " + w.describe(step))
	w.performAtEditor(step)
	w.performAtGateway(step.action, w.users[w.profiles[step.editor].userName])
	w.performAtServer(step.action)
	w.editorSteps += len(w.runningEditors())
	w.pass(step.pause)
}

func (w *world) performAtEditor(step sequenceStep) {
	e := w.editors[step.editor]
	if e == nil {
		if step.action == editorStarts || step.action == editorStartsWithList {
			w.editors[step.editor] = w.startEditor(step.editor, step.action == editorStarts)
		}
		return
	}
	switch step.action {
	case editorLists:
		e.requestList()
	case editorCalls:
		e.enqueue(func() { e.callTool("kept") })
	case editorAddsTool:
		e.enqueue(func() { e.callTool("add") })
	case editorClosesStream:
		e.closeStream()
	case editorOpensStream:
		e.closeStream()
		e.openStream()
	case editorMoves:
		e.move()
	case editorQuits, editorVanishes:
		e.leave(step.action == editorQuits)
		w.editors[step.editor] = nil
	}
}

func (w *world) performAtGateway(action stepAction, user *modelUser) {
	switch action {
	case userConnects:
		w.connectAccount(user)
	case userRefreshes:
		w.refreshAccount(user)
	case userDisconnects:
		w.disconnectAccount(user)
	case userChangesGroup:
		user.isGuest = !user.isGuest
		w.storeUser(user)
	case policyTogglesUser:
		user.isBarred = !user.isBarred
		user.lastReset = time.Now()
		w.forbidIf(user.isBarred, user.name, fmt.Sprintf(`principal == User::%q, action, resource in Upstream::"u"`, user.id()))
	case policyTogglesTool:
		w.hidesSecret = !w.hidesSecret
		w.forbidIf(w.hidesSecret, "secret", `principal, action, resource == Tool::"u/secret"`)
	case upstreamIsEdited:
		w.edit(func(u *raftfsm.Upstream) { u.TimeoutMillis = max(u.TimeoutMillis, 60_000) + 1000 })
	case upstreamMoves:
		w.server.host = fmt.Sprint("host", w.state.Applied())
		w.edit(func(u *raftfsm.Upstream) { u.URL = w.server.url() })
		for _, user := range w.users {
			// Changing the upstream's URL disconnects every user's account, because an account is bound to the URL.
			user.setAccount("")
		}
	}
}

func (w *world) forbidIf(applies bool, policy, scope string) {
	if !applies {
		scope = `principal == Agent::"Other", action, resource`
	}
	w.policy(policy, "forbid ("+scope+");")
}

func (w *world) performAtServer(action stepAction) {
	switch s := w.server; action {
	case serverChanges:
		s.changeTools()
		s.announce()
	case serverChangesForCapable:
		s.changeElicitingTool()
	case serverChangesDuringList:
		s.changesDuringList = true
	case serverAnnouncesNothing:
		s.announce()
	case serverIsRedeployed:
		s.changeTools()
		s.restart()
		s.down.Store(false)
	case serverIsReloaded:
		s.changeTools()
		s.breakStreams()
	case serverStops:
		s.down.Store(true)
		s.restart()
	case serverReturns:
		s.down.Store(false)
	case serverAnswers429:
		s.refuseLists(http.StatusTooManyRequests)
	case serverAnswers502:
		s.refuseLists(http.StatusBadGateway)
	}
}
