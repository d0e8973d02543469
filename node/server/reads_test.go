package server

import (
	"crypto/rand"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test counts the records that the node reads for one user's action, before and after 60 users are added. A count that grows reveals a
// table scan. Periodic jobs also read records, so the test takes the lowest count of several runs. The tolerance allows for the reads of
// audit logging, which runs in the background and so is counted in some runs only.
func TestRecordsReadForOneUserDoNotGrowWithTheNumberOfUsers_Long(t *testing.T) {
	t.Parallel()
	const newColleagues, tolerance, maxRuns = 60, 45, 8
	w := newWorkforce(t)
	events := slices.Concat(userEvents(), scimEvents(), adminEvents(), departures())
	few := map[string]tableReads{}
	for _, event := range events {
		few[event.name] = w.measure(event).least(w.measure(event))
	}
	for range newColleagues {
		w.onboard()
	}
	for _, event := range events {
		before, after := few[event.name], w.measure(event)
		for run := 1; run < maxRuns && len(after.above(before, tolerance)) > 0; run++ {
			// Measure again with a new user, because repeating an action for the same user adds to that user's records.
			w.next = nil
			after = after.least(w.measure(event))
		}
		t.Logf("%s: %d records, then %d", event.name, before.total(), after.total())
		for _, table := range after.above(before, tolerance) {
			t.Errorf("%s reads %d %s with more colleagues, want about %d as before", event.name, after[table], table, before[table])
		}
	}
}

// tableReads counts the records that were read, by table.
type tableReads map[string]int

func (r tableReads) least(other tableReads) tableReads {
	least := tableReads{}
	for table, n := range r {
		least[table] = min(n, other[table])
	}
	return least
}

// above returns the tables for which r counts more reads than the other measurement, by more than the tolerance.
func (r tableReads) above(other tableReads, tolerance int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(table string) bool { return r[table] <= other[table]+tolerance })
}

func (r tableReads) total() (sum int) {
	for _, n := range r {
		sum += n
	}
	return sum
}

// workforce is a test node with many users. Each user has a record in every table whose size depends on the number of users.
type workforce struct {
	*callers
	node      *fixture
	everybody string // the id of the SCIM group that contains all users
	reads     func() map[string]int
	next      *colleague // the user for the next measurement, or nil to create a new one
}

type colleague struct {
	*workforce
	*leaver
	browser          *browser
	app              *app
	refresh, tokenID string
}

// personalEvent is an action that concerns a single user, such as a sign-in or a revocation. The test counts the records that it reads.
type personalEvent struct {
	name string
	run  func(*colleague)
}

func newWorkforce(t *testing.T) *workforce {
	f := launch(t)
	w := &workforce{callers: newCallers(t, f), node: f, reads: f.cluster.Read().CountReads()}
	w.provider("corp", w.company, `,"provisioning":{"token":"`+provisioningToken+`"},"scopes":["openid","offline_access"],`+
		`"claims":{"user":"oid"},"admins":{"viewer":["group:all"]}`)
	w.at = newIssuer(t)
	w.crm = newProtectedUpstream(t, onlyModernEra, w.at)
	w.applyUpstream("")
	w.everybody = w.scim(f, http.MethodPost, "/Groups", `{"displayName":"everybody","externalId":"all"}`)
	return w
}

func (w *workforce) measure(event personalEvent) tableReads {
	if w.next == nil {
		w.next = w.onboard()
	}
	w.next.takeTurn()
	w.reads()
	event.run(w.next)
	reads := w.reads()
	if strings.HasSuffix(event.name, "/problems") {
		// Ignore reads of the credentials table. This request runs health checks, which scan the whole table while it is small.
		delete(reads, "credentials")
	}
	return reads
}

func (w *workforce) onboard() *colleague {
	e := &colleague{workforce: w, leaver: w.hire(w.node), browser: w.browse(), app: w.newApp(w.node)}
	e.patchGroup(addMember)
	e.takeTurn()
	e.browser.connect("/connect/crm")
	e.authorize()
	e.tokenID, _ = w.node.issueFor("A", e.user())
	revoked, _ := w.node.issueFor("A", e.user())
	w.revokeAccess("token", revoked)
	w.node.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: e.name, Owner: e.user()}})
	admin := raftfsm.AdminToken{ID: rand.Text(), Role: "viewer", User: e.user(), Session: "corp#" + e.sid}
	copy(admin.Hash[:], admin.ID)
	w.node.apply(&raftfsm.PutAdminToken{Token: admin, CheckedIndex: raftfsm.Now})
	w.node.apply(&raftfsm.PutApproval{Arguments: []byte("sealed"), Approval: raftfsm.Approval{
		ID: rand.Text(), Agent: "A", User: e.user(), Upstream: "crm", State: raftfsm.ApprovalUsed, ExpireTime: time.Now().UnixMilli(),
	}})
	return e
}

// takeTurn makes the fake identity provider sign this user in next.
func (e *colleague) takeTurn() {
	e.company.setNextSignIn(e.name, e.sid)
	e.company.Lock()
	defer e.company.Unlock()
	e.company.more = map[string]any{"oid": e.name}
}

func (e *colleague) authorize() { _, e.refresh = e.app.redeem(e.node, "", e.app.code(e.browser), nil) }

// expand replaces placeholders such as $user and $token in a request's path or body with this user's values.
func (e *colleague) expand(text string) string {
	return strings.NewReplacer(
		"$account", e.account, "$name", e.name, "$user", url.QueryEscape(e.user()), "$group", e.everybody, "$token", e.tokenID,
	).Replace(text)
}

const addMember = `{"op":"Add","path":"members","value":[{"value":"$account"}]}`

func (e *colleague) patchGroup(operation string, header ...string) {
	body := `{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],"Operations":[` + e.expand(operation) + `]}`
	header = append(header, "Authorization", "Bearer "+provisioningToken, "Content-Type", "application/scim+json")
	resp, got := e.send(e.node, http.MethodPatch, "/idp/corp/scim/v2/Groups/"+e.everybody, body, header...)
	assertThat(e.t, "status 204", resp.StatusCode == http.StatusNoContent, resp.StatusCode, got)
}

func (e *colleague) refreshCredential(upstream string) {
	id := raftfsm.CredentialID(upstream, raftfsm.UserSubject(e.user()))
	e.waitForWrite(e.node.admin(http.MethodPost, "/v1/credentials/"+url.PathEscape(id)+"/refresh", "{}"))
}

func userEvents() []personalEvent {
	var events []personalEvent
	for _, path := range []string{"/connect", "/connect/crm", "/servers", "/calls", "/approvals", "/login"} {
		events = append(events, personalEvent{"the page " + path, func(e *colleague) {
			e.browser.assertPage(e.browser.open(path), http.StatusOK, "")
		}})
	}
	return append(events, []personalEvent{
		{"connecting an account", func(e *colleague) { e.browser.connect("/connect/crm") }},
		{"authorizing a client", (*colleague).authorize},
		{"a client's refresh", func(e *colleague) { _, e.refresh = e.app.renew(e.node, "", e.refresh) }},
		{"revoking a leaked refresh token", func(e *colleague) {
			e.revokeAccess("token", e.refresh)
			e.authorize()
		}},
		{"an account's refresh", func(e *colleague) { e.refreshCredential("crm") }},
		{"a sign-in's refresh", func(e *colleague) { e.refreshCredential("@corp") }},
	}...)
}

func scimEvents() []personalEvent {
	rejoins := func(removal string, header ...string) func(*colleague) {
		return func(e *colleague) {
			e.patchGroup(removal, header...)
			e.patchGroup(addMember, header...)
		}
	}
	const oktaRemoval = `{"op":"remove","path":"members[value eq \"$account\"]"}`
	events := []personalEvent{
		{"a new SCIM user", func(e *colleague) { e.hire(e.node) }},
		{"a changed SCIM user", func(e *colleague) { e.scim(e.node, http.MethodPut, "/Users/"+e.account, e.resource(true)) }},
		{"Entra's changes of a member", rejoins(`{"op":"Remove","path":"members","value":[{"value":"$account"}]}`)},
		{"Okta's changes of a member", rejoins(oktaRemoval)},
		{"changes of a member with If-Match", rejoins(oktaRemoval, "If-Match", "*")},
	}
	for _, path := range []string{
		`/Users/$account`, `/Users?startIndex=2&count=2`, `/Users?filter=userName eq "$name@corp.example"`, `/Users?filter=externalId eq "$name"`,
		`/Users?filter=emails[type eq "work"].value eq "$name@corp.example"`, `/Groups/$group?excludedAttributes=members`,
		`/Groups?excludedAttributes=members&filter=id eq "$group" and members[value eq "$account"]`,
		`/Groups?attributes=id&filter=members.value eq "$account"`,
	} {
		events = append(events, personalEvent{"SCIM " + path, func(e *colleague) {
			e.scim(e.node, http.MethodGet, strings.ReplaceAll(e.expand(path), " ", "+"), "")
		}})
	}
	return events
}

func adminEvents() []personalEvent {
	events := []personalEvent{{"issuing and rotating a token", func(e *colleague) {
		e.waitForWrite(e.node.admin(http.MethodPost, "/v1/tokens/"+e.token(e.user()).ID+"/rotate", "{}"))
	}}}
	// The paths with after=~ ask for a page beyond the last id, so they should read almost no records.
	for _, path := range []string{
		"users/$user", "users/$name@corp.example/problems", "tokens?user=$user", "credentials?user=$user", "approvals?user=$user",
		"access?user=$user", "audit?token=$token&limit=1", "credentials?upstream=notes", "reach?of=users&limit=1", "tokens?agent=$name",
		"users?after=~", "tokens?after=~", "admin-tokens?after=~", "credentials?after=~", "agents?after=~", "reach?of=users&after=~",
	} {
		events = append(events, personalEvent{"GET /v1/" + path, func(e *colleague) {
			e.node.assertAdmin(e.node.admin(http.MethodGet, "/v1/"+e.expand(path), ""), http.StatusOK, "")
		}})
	}
	return events
}

// departures returns the actions that take access away from a user. After each of them, the test continues with a new user.
func departures() []personalEvent {
	presses := func(button string) func(*colleague) {
		return func(e *colleague) {
			e.browser.assertPage(e.browser.press(e.browser.open("/connect"), button), http.StatusOK, "")
		}
	}
	events := []personalEvent{
		{"disconnecting an account", presses("disconnect")},
		{"ending an agent's access", presses("end")},
		{"ending all access", presses("end-all")},
		{"signing out", func(e *colleague) {
			form := e.browser.open("/logout")
			form.text = strings.Replace(form.text, "<button>", `<button value="out">`, 1)
			e.browser.assertPage(e.browser.press(form, "out"), http.StatusOK, "")
		}},
		{"a back-channel logout of a session", func(e *colleague) { e.logsOut(e.node, map[string]any{"sid": e.sid}) }},
		{"a back-channel logout of a user", func(e *colleague) { e.logsOut(e.node, map[string]any{"sub": e.name}) }},
		{"revoking a sign-in", func(e *colleague) {
			e.node.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: rand.Text(), Kind: raftfsm.RevokeSession, Subject: "corp#" + e.sid}})
		}},
		{"erasing a user", func(e *colleague) {
			e.scim(e.node, http.MethodDelete, "/Users/"+e.account, "")
			e.waitForWrite(e.node.admin(http.MethodDelete, e.expand("/v1/users/$user"), ""))
		}},
	}
	for _, way := range ways() {
		events = append(events, personalEvent{"leaving by " + way.name, func(e *colleague) { way.report(e.callers, e.node, e.leaver) }})
	}
	for i, event := range events {
		events[i].run = func(e *colleague) {
			event.run(e)
			e.next = nil
		}
	}
	return events
}
