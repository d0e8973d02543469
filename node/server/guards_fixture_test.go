package server

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	salary  = "987654"           // a sensitive value that every result contains
	payee   = "ann@corp.example" // a sensitive value that every call contains
	groupID = "0a21f0f2-0000-4000-8000-000000000001"

	secretPart = "Zq3Wx9" // every result contains it, as a password and within a key

	// These are the names of three identity providers. The first sends security events, the second provisions users by SCIM, and the third
	// provisions both users and groups.
	withEvents, withUsers, withGroups = "events", "users", "groups"
)

// stage is the environment that all cases of the access control tests share: a voter in the region "eu", an edge in "us",
// and fake outside services.
type stage struct {
	callers                    *callers
	leader, edge               *fixture
	rt                         http.RoundTripper
	providers                  map[string]*company
	modernServer, legacyServer *scriptedUpstream
	scanner                    *httptest.Server // a content check, which denies calls with WORD at /WORD, and masks it at /hide/WORD
	accounts                   *issuer          // the authorization server at which users connect accounts
	exchange                   *httptest.Server // a token exchange endpoint, which returns the given token with exchangedPrefix
	editor                     *app             // the MCP client with which users sign in; no agent has its client id
	teamToken                  string           // the admin token of the team that owns all resources named team-*
	yesterday                  int64            // more than a day ago, in Unix milliseconds

	count  atomic.Int64
	scenes sync.Map // the running test cases (*scene), by the path of their upstream's URL
}

func newStage(t *testing.T) *stage {
	s := &stage{yesterday: time.Now().Add(-25 * time.Hour).UnixMilli()}
	s.leader, s.edge = launchWithEdge(t)
	s.callers, s.rt = newCallers(t, s.leader, s.edge), s.leader.protocols()["HTTP/2.0"]
	s.modernServer, s.legacyServer = newScriptedUpstream(t, onlyModernEra, s.serve), newScriptedUpstream(t, onlyLegacyEra, s.serve)
	// Every test case has its own upstream. With keep-alives, their idle connections would add up to more than 1,024 open files.
	s.modernServer.Config.SetKeepAlivesEnabled(false)
	s.legacyServer.Config.SetKeepAlivesEnabled(false)
	s.scanner = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if hidden, ok := strings.CutPrefix(r.URL.Path, "/hide/"); ok {
			writeJSON(w, http.StatusOK, `{"decision":"allow","hide":["`+hidden+`"]}`)
			return
		}
		decision := "allow"
		if strings.Contains(string(body), r.URL.Path[1:]) {
			decision = "deny"
		}
		writeJSON(w, http.StatusOK, `{"decision":"`+decision+`"}`)
	}))
	cleanUp(t, s.scanner.Close)
	s.startAuthorizationServers(t)

	c := s.callers
	s.editor = c.newApp(s.leader)
	c.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","registration":true,"approvalWait":"1s"}`)
	s.providers = map[string]*company{"corp": c.company, withEvents: newCompany(t), withUsers: newCompany(t), withGroups: newCompany(t)}
	for name, at := range s.providers {
		scim := `,"provisioning":{"token":"` + provisioningToken + name + `"}`
		more := map[string]string{withEvents: `,"events":{"issuer":"https://127.0.0.1:1"}`, withUsers: scim, withGroups: scim}[name]
		c.provider(name, at, `,"scopes":["offline_access"],"claims":{"groups":"groups"}`+more)
		s.leader.apply(&raftfsm.StartSignInChecks{Time: s.yesterday, Provider: name})
	}
	s.leader.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: withGroups, Name: "Contractors", ExternalID: groupID}})
	s.leader.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#lead", IdP: "corp", Subject: "lead"}})
	c.apply("Role", "roles/leads", `{"users":["corp#lead"],"protected":true}`)
	c.apply("Team", "teams/team", fmt.Sprintf(`{"owns":["team-*"],"urls":[%q]}`, s.modernServer.URL))
	var token issued
	got := s.leader.admin(http.MethodPost, "/v1/admin-tokens", `{"role":"team","team":"team"}`)
	if err := json.Unmarshal([]byte(got.body), &token); err != nil {
		t.Fatal(err)
	}
	s.teamToken = token.Token
	return s
}

// serve is the handler of the fake upstream in every test case. It offers one tool, "pay".
func (st *stage) serve(w http.ResponseWriter, request *upstreamRequest) {
	found, ok := st.scenes.Load(request.URL.Path)
	switch {
	case ok && !found.(*scene).acceptsCredential(request.Header):
		w.WriteHeader(http.StatusUnauthorized)
	case ok && found.(*scene).isREST:
		found.(*scene).serveOperation(w, request)
	case ok && request.Method == "tools/list":
		reply(w, request, fmt.Sprintf(`{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[`+
			`{"name":"pay","description":"version %d","inputSchema":{"type":"object"}}]}`, found.(*scene).toolVersion.Load()))
	case ok && request.Method == "tools/call":
		found.(*scene).received.Store(new(string(request.Params)))
		found.(*scene).deliverResult(w, request)
	case ok && strings.HasPrefix(request.Method, "tasks/"):
		found.(*scene).deliverResult(w, request)
	default:
		serveSuccess(w, request)
	}
}

// endpoint is a path below /mcp/, and the JSON-RPC params that call the test's tool there. In both, UP stands for the upstream's name and
// ARGUMENTS for the tool's arguments.
type endpoint struct{ path, params string }

// scene is one case of the access control tests: one agent calls one upstream for one user. The access control under test (guard) and the
// variation of the setup (circumstance) set its fields before its resources are created.
type scene struct {
	*stage
	t            *testing.T
	leader, node *fixture // the Raft leader, and the node that the client calls
	isGuarded    bool
	isGuardLate  bool // the access control is added only after the client has listed the tools and made a call

	name, agent, upstream string
	agentLimits           string
	server                *scriptedUpstream
	grant                 raftfsm.Grant // how the gateway gets the upstream's credential, if it needs one
	region                string
	pin                   bool
	isREST                bool
	isRecorded            bool
	perDay                int
	documents             []string
	applied               []string // the resources to delete afterwards, as JSON

	provider, source string // the name of the user's identity provider, and the kind of token that the client sends
	hasAccount       bool
	groupName, group string // the user's group, without and with the prefix "PROVIDER#"
	user             raftfsm.User

	endpoint endpoint
	delivery delivery // a plain response by default
	isLegacy bool
	session  string
	account  string // the value of the call's argument "account"

	providerToken atomic.Pointer[string] // the token that the identity provider issued to the user
	toolVersion   atomic.Int64
	received      atomic.Pointer[string]
}

// callOutcome is the outcome of a call: the request that the upstream received, the response that the client got, and the content in the
// audit log.
type callOutcome struct{ received, response, recorded string }

func (p callOutcome) passed() bool {
	return strings.Contains(p.received, payee) && strings.Contains(p.response, salary) && strings.Contains(p.response, secretPart)
}

func (p callOutcome) String() string {
	return fmt.Sprintf("the upstream received %s, the client %s and the audit log %q", cmp.Or(p.received, "nothing"), p.response, p.recorded)
}

func (st *stage) play(t *testing.T, g guard, c circumstance, isGuarded bool) callOutcome {
	name := fmt.Sprint("s", st.count.Add(1))
	s := &scene{
		stage: st, t: t, leader: st.leader.forSubtest(t), node: st.leader, isGuarded: isGuarded, name: name, agent: "team-" + name,
		upstream: "team-" + name, server: st.modernServer, provider: "corp", source: gatewayToken, groupName: groupID,
		endpoint: endpoint{"UP", `"name":"pay","arguments":ARGUMENTS`}, account: "payroll",
	}
	st.scenes.Store("/"+name, s)
	defer s.clear()
	run := func(step func(*scene)) {
		if step != nil {
			step(s)
		}
	}
	run(c.arrange)
	s.group = s.provider + "#" + s.groupName
	if isGuarded && !s.isGuardLate {
		run(g.declare)
	}
	s.setUp()
	if s.isGuardLate {
		s.listAndCall()
		if isGuarded {
			run(g.declare)
		}
		s.applyDeclared()
	}
	if isGuarded {
		run(g.impose)
	}
	run(c.react)
	run(g.provoke)
	return s.call()
}

func document(kind, name, spec string) string {
	return fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, name, spec)
}

// add queues a resource, which applyDeclared later writes. No team owns the resource, so no team can change it.
func (s *scene) add(kind, suffix, spec string, values ...any) {
	s.documents = append(s.documents, document(kind, s.name+"-"+suffix, fmt.Sprintf(spec, values...)))
}

func (s *scene) cedar(suffix, text string, values ...any) {
	s.add("Policy", suffix, `{"cedar":%q}`, fmt.Sprintf(text, values...))
}

var kindAndName = regexp.MustCompile(`"kind":"(\w+)","metadata":\{"name":"([^"]+)"`)

func (s *scene) change(token string, documents ...string) adminResponse {
	body := `{"documents":[` + strings.Join(documents, ",") + `]}`
	for _, m := range kindAndName.FindAllStringSubmatch(body, -1) {
		if name := fmt.Sprintf(`{"kind":%q,"name":%q}`, m[1], m[2]); m[1] != "Agent" && !slices.Contains(s.applied, name) {
			s.applied = append(s.applied, name)
		}
	}
	return s.leader.admin(http.MethodPost, "/v1/changes", body, "Authorization", "Bearer "+token)
}

func (s *scene) mustChange(token string, documents ...string) {
	s.t.Helper()
	if got := s.change(token, documents...); got.StatusCode != http.StatusOK {
		s.t.Fatalf("apply %s: got %d %s, want 200", documents, got.StatusCode, got.body)
	}
}

// clear deletes the test case's resources, because leftover policies would slow down the changes of all later cases.
func (s *scene) clear() {
	s.leader.assertAdmin(s.leader.admin(http.MethodPost, "/v1/changes", `{"delete":[`+strings.Join(s.applied, ",")+`]}`), http.StatusOK, "")
	s.scenes.Delete("/" + s.name)
}

func (s *scene) write(c raftfsm.Command) { s.leader.apply(c) }

func (s *scene) revoke(kind, id string) {
	s.leader.assertAdmin(s.leader.admin(http.MethodPost, "/v1/revocations", fmt.Sprintf(`{"kind":%q,"id":%q}`, kind, id)),
		http.StatusCreated, "")
}

func (s *scene) upstreamSpec() string {
	spec := fmt.Sprintf(`{"url":"%s/%s","pin":%t`, s.server.URL, s.name, s.pin)
	if s.region != "" {
		spec += `,"regions":["` + s.region + `"]`
	}
	if s.isRecorded {
		spec += `,"record":"calls"`
	}
	if s.perDay != 0 {
		spec += fmt.Sprintf(`,"limits":{"perDay":%d}`, s.perDay)
	}
	return spec + s.descriptionSpec() + s.credentialSpec() + "}"
}

// applyDeclared writes the upstream and all queued resources through the admin API, and empties the queue.
func (s *scene) applyDeclared() {
	s.mustChange(s.leader.owner, append(s.documents, document("Upstream", s.upstream, s.upstreamSpec()))...)
	s.documents = nil
}

// setUp creates the test case's agent, upstream and policies, and connects its MCP client.
func (s *scene) setUp() {
	var clients string
	if s.source == providersToken {
		clients = fmt.Sprintf(`"%s#app-%s"`, s.provider, s.name)
	}
	if s.source == ownToken {
		s.add("Policy", "permit", `{"allow":[{"users":["%s#%s"],"tools":["%s/*"]}]}`, s.provider, s.name, s.upstream)
	} else {
		s.add("Policy", "permit", `{"allow":[{"agents":[%q],"tools":["%s/*"]}]}`, s.agent, s.upstream)
	}
	s.documents = append(s.documents, document("Agent", s.agent, `{"clients":[`+clients+`]`+s.agentLimits+`}`))
	s.applyDeclared()
	s.signIn()
	if s.hasAccount {
		s.provision(true)
		if s.provider == withGroups {
			s.write(&raftfsm.PutMembers{Group: "g", Add: []string{s.name}})
		}
	}
	s.node = s.node.forSubtest(s.t)
	s.node.token = s.issueToken()
	s.node.catchUpWith(s.leader)
	if s.isLegacy {
		s.session = s.node.openSession(s.rt, s.path())
	}
	if s.grant == raftfsm.GrantAuthorizationCode {
		s.connectAccount()
	}
}

// signIn stores the test case's user, with a browser session that has just begun and a refresh token from yesterday.
func (s *scene) signIn() {
	now, then, id := time.Now().UnixMilli(), s.yesterday, s.provider+"#"+s.name
	s.user = raftfsm.User{ID: id, IdP: s.provider, Subject: s.name, LoginTime: now, Groups: []string{groupID}, GroupsTime: now}
	control := s.leader.cluster.Keys().Named(raftfsm.KeyringControl)
	sealed, err := control.Seal(crypto.SecretString("unused"), crypto.Binding{Kind: "test", ID: id})
	if err != nil {
		s.t.Fatal(err)
	}
	issuer := s.providers[s.provider].Issuer()
	flow := raftfsm.Flow{ID: s.name, Kind: raftfsm.FlowLogin, IdP: s.provider, Issuer: issuer, ExpireTime: now + 60_000}
	s.write(&raftfsm.PutFlow{Time: now, Flow: flow, Sealed: sealed})
	s.write(&raftfsm.TakeFlow{Time: now, ID: s.name, Attempt: raftfsm.Attempt{ID: s.name, Node: s.leader.ID()}})
	hash, upstream := sha256.Sum256([]byte(s.sessionCookie())), raftfsm.IdentityUpstream(s.provider)
	end := now + time.Hour.Milliseconds()
	s.write(&raftfsm.PutSession{
		Time: then, Flow: s.name, Attempt: s.name, User: s.user, IdentityTokens: sealed, RefreshToken: sealed,
		Session: raftfsm.Session{ID: s.name, Hash: hash, User: id, IdleTime: end, ExpireTime: end},
		Identity: &raftfsm.Credential{
			ID: raftfsm.CredentialID(upstream, raftfsm.UserSubject(id)), Upstream: upstream, Subject: raftfsm.UserSubject(id), Generation: 1,
			State: raftfsm.CredentialActive, Scope: raftfsm.ScopeOffline, RefreshHash: hash[:], ObtainTime: then,
		},
	})
}

func (s *scene) provision(isActive bool) {
	account := raftfsm.SCIMUser{ID: s.name, IdP: s.provider, UserName: s.name, User: s.user.ID, Active: isActive}
	s.write(&raftfsm.PutSCIMUser{Time: time.Now().UnixMilli(), SCIMUser: account})
}

// leave makes the user count as having left the company. A SCIM user is deactivated. For any other user, the last sign-in is
// moved to more than a day ago.
func (s *scene) leave() {
	if s.hasAccount {
		s.provision(false)
		return
	}
	s.user.LoginTime = s.yesterday
	s.write(&raftfsm.PutUser{User: s.user})
}

func (s *scene) issueToken() string {
	if s.source == gatewayToken {
		_, token := s.leader.issueFor(s.agent, s.user.ID)
		return token
	}
	if s.source == ownToken {
		return s.authorizeEditor()
	}
	token := s.providers[s.provider].access(s.name, map[string]any{"azp": "app-" + s.name, "groups": []string{groupID}})
	s.providerToken.Store(&token)
	if s.source == providersToken {
		return token
	}
	_, secret := s.leader.issue(s.agent)
	_, got := s.ownCallers().post(s.leader, "/oauth/token", url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "client_id": {s.agent}, "client_secret": {secret},
		"subject_token": {token}, "subject_token_type": {"urn:ietf:params:oauth:token-type:access_token"},
	})
	exchanged, ok := got["access_token"].(string)
	if !ok {
		s.t.Fatalf("the token exchange returned %v, want a token", got)
	}
	return exchanged
}

func (s *scene) path() string { return strings.ReplaceAll(s.endpoint.path, "UP", s.upstream) }

// changeTool lists the tools so that the gateway learns their definitions, and then has the upstream change its tool's description.
func (s *scene) changeTool() {
	list := func() { s.node.do(s.rt, s.node.message(s.upstream, "1", "tools/list", "")) }
	s.node.catchUpWith(s.leader)
	list()
	if s.pin {
		s.leader.waitFor("the cluster to record the tool", func() bool {
			_, isRecorded := s.leader.cluster.Read().Tool(s.upstream, "pay")
			return isRecorded
		})
		s.edge.forSubtest(s.t).catchUpWith(s.leader)
	}
	s.toolVersion.Add(1)
	if s.isREST { // the tool is defined by the upstream's description
		s.applyDeclared()
		s.node.catchUpWith(s.leader)
	}
	list()
}

var pendingApproval = regexp.MustCompile(`approval by role leads.*/approvals/(\w+)`)

// call calls the test's tool. If the call needs approval by the role "leads", it records that approval and repeats the call.
func (s *scene) call() callOutcome {
	got := s.callOnce()
	if m := pendingApproval.FindStringSubmatch(got.response); m != nil {
		stored, _ := s.leader.cluster.Read().Approval(m[1])
		decided := *stored
		decided.Decisions = []raftfsm.ApprovalDecision{{User: "corp#lead", Time: time.Now().UnixMilli(), For: []string{"leads"}}}
		if len(approval.Awaited(&decided)) == 0 {
			decided.State = raftfsm.ApprovalApproved
		}
		s.write(&raftfsm.PutApproval{Approval: decided, Expect: stored.ModifyIndex})
		got = s.callOnce()
	}
	return got
}

func (s *scene) callOnce() (got callOutcome) {
	s.edge.forSubtest(s.t).catchUpWith(s.leader)
	s.received.Store(new(""))
	arguments := fmt.Sprintf(`{"account":%q,"to":%q}`, s.account, payee)
	params := strings.NewReplacer("UP", s.upstream, "ARGUMENTS", arguments).Replace(s.endpoint.params)
	got.response = s.fetchResult(params)
	got.received = *s.received.Load()
	if s.isRecorded && got.received != "" {
		got.recorded = s.awaitRecordedContent()
	}
	return got
}

// awaitRecordedContent returns all content that the nodes have recorded about the test case's upstream, once it includes a result.
func (s *scene) awaitRecordedContent() (content string) {
	s.leader.waitFor("a recorded result", func() (hasResult bool) {
		content = ""
		filter := audit.Filter{Upstream: s.upstream}
		for _, r := range append(s.leader.records(filter), s.edge.records(filter)...) {
			content += string(r.Arguments) + string(r.Result)
			hasResult = hasResult || r.Result != nil
		}
		return hasResult
	})
	return content
}

// send sends an MCP request to the test case's endpoint. The argument params is a JSON object without its outer braces.
func (s *scene) send(method, params string) (response string) {
	request := s.node.message(s.path(), "1", method, params)
	if s.isLegacy {
		request = s.node.legacy(s.path(), s.session, "1", method, "{"+params+"}")
	}
	_, response = s.node.do(s.rt, request)
	return response
}

// listAndCall lists the tools and calls one, to fill the nodes' caches as an active client would.
func (s *scene) listAndCall() {
	s.node.waitFor("a list with the tool pay", func() bool { return strings.Contains(s.send("tools/list", ""), `pay"`) })
	if got := s.call(); !got.passed() {
		s.t.Fatalf("before the guard: %s, want the call to pass", got)
	}
}

// guard is one access control under test, such as a policy, a redaction or a revocation. The test's call has the argument
// account="payroll", on which a rule can match.
type guard struct {
	name    string
	declare func(*scene) // adds the resources that configure the access control
	impose  func(*scene) // acts after the client has connected, for example by revoking its agent
	provoke func(*scene) // creates the situation to be stopped; runs both with and without the access control
	holds   func(callOutcome) bool

	readsResults bool // the access control is also tested with every delivery
}

// circumstance is a variation of the setup, such as the endpoint or the kind of token, under which every access control must still work.
type circumstance struct {
	name    string
	arrange func(*scene) // changes the test case before its resources are created
	react   func(*scene) // runs after the access control is in place, to try to get around it
	without []string     // the names of the access controls that do not apply to this setup, and are skipped
}
