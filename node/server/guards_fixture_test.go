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
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	salary  = "987654"           // a sensitive value that every result contains
	payee   = "ann@corp.example" // a sensitive value that every call contains
	groupID = "0a21f0f2-0000-4000-8000-000000000001"

	// These name the identity providers that send events or use SCIM. The default provider, corp, does neither.
	withEvents, withUsers, withGroups = "events", "users", "groups"
)

// stage is a voter in eu and an edge in us, with the outside services. All scenes share it.
type stage struct {
	callers                    *callers
	leader, edge               *fixture
	rt                         http.RoundTripper
	providers                  map[string]*company
	modernServer, legacyServer *scriptedUpstream
	scanner                    *httptest.Server // denies a call that contains the word in its URL's path
	accounts                   *issuer          // the authorization server at which users connect accounts
	exchange                   *httptest.Server // exchanges a token for itself with exchangedPrefix
	editor                     *app             // the client that employees sign in with, which belongs to no agent
	teamToken                  string           // the admin token of the team that owns the names team-*
	yesterday                  int64            // more than a day ago, in Unix milliseconds

	count  atomic.Int64
	scenes sync.Map // *scene by the path of its server's URL
}

func newStage(t *testing.T) *stage {
	s := &stage{yesterday: time.Now().Add(-25 * time.Hour).UnixMilli()}
	s.leader, s.edge = launchWithEdge(t)
	s.callers, s.rt = newCallers(t, s.leader, s.edge), s.leader.protocols()["HTTP/2.0"]
	s.modernServer, s.legacyServer = newScriptedUpstream(t, onlyModernEra, s.serve), newScriptedUpstream(t, onlyLegacyEra, s.serve)
	// Every scene has its own upstream, whose idle connection would outlast it. Together they would exceed a limit of 1,024 open files.
	s.modernServer.Config.SetKeepAlivesEnabled(false)
	s.legacyServer.Config.SetKeepAlivesEnabled(false)
	s.scanner = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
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
		more := map[string]string{withEvents: `,"events":{"issuer":"https://events.example"}`, withUsers: scim, withGroups: scim}[name]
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

// serve is the upstream handler of every scene. It offers one tool, pay.
func (st *stage) serve(w http.ResponseWriter, request *upstreamRequest) {
	found, ok := st.scenes.Load(request.URL.Path)
	switch {
	case ok && !found.(*scene).acceptsCredential(request.Header):
		w.WriteHeader(http.StatusUnauthorized)
	case ok && request.Method == "tools/list":
		reply(w, request, fmt.Sprintf(`{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[`+
			`{"name":"pay","description":"version %d","inputSchema":{"type":"object"}}]}`, found.(*scene).toolVersion.Load()))
	case ok && request.Method == "tools/call":
		found.(*scene).received.Store(new(string(request.Params)))
		text := mcp.Quote(`{"id":7,"name":"Ada","salary":` + salary + `}`)
		reply(w, request, `{"resultType":"complete","content":[{"type":"text","text":`+string(text)+`}]}`)
	default:
		serveSuccess(w, request)
	}
}

// endpoint is a path below /mcp/ and the params that call the tool there, with the placeholders UP and ARGUMENTS.
type endpoint struct{ path, params string }

// scene is one agent that calls one upstream for one user. Circumstances and guards set its fields before anything is applied.
type scene struct {
	*stage
	t            *testing.T
	leader, node *fixture // node is the one that the client calls
	isGuarded    bool
	isGuardLate  bool // the guard is declared only after the client has listed and called

	name, agent, upstream string
	agentLimits           string
	server                *scriptedUpstream
	grant                 raftfsm.Grant // the grant of the upstream's credential, if it has one
	region                string
	pin                   bool
	perDay                int
	documents             []string
	applied               []string // the resources to delete afterwards, as JSON

	provider, source string // source is the kind of token
	hasAccount       bool
	groupName, group string // the user's group as guards name it: NAME and IDP#NAME
	user             raftfsm.User

	endpoint endpoint
	isLegacy bool
	session  string
	account  string // the value of the call's argument "account"

	providerToken atomic.Pointer[string] // the provider's token, which the client presents or has exchanged
	toolVersion   atomic.Int64
	received      atomic.Pointer[string]
}

// callOutcome is the outcome of a call: the request that the upstream received, and the response that the client got.
type callOutcome struct{ received, response string }

func (p callOutcome) passed() bool {
	return strings.Contains(p.received, payee) && strings.Contains(p.response, salary)
}

func (p callOutcome) String() string {
	return fmt.Sprintf("the upstream received %s and the client %s", cmp.Or(p.received, "nothing"), p.response)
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

// add declares a resource that belongs to no team.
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

// clear deletes the scene's resources, because every further policy slows down later changes.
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
	if s.perDay != 0 {
		spec += fmt.Sprintf(`,"limits":{"perDay":%d}`, s.perDay)
	}
	return spec + s.credentialSpec() + "}"
}

// applyDeclared applies the upstream, and the resources that have been declared since the last time.
func (s *scene) applyDeclared() {
	s.mustChange(s.leader.owner, append(s.documents, document("Upstream", s.upstream, s.upstreamSpec()))...)
	s.documents = nil
}

// setUp applies the resources, and connects the client.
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

// signIn records a user who got a refresh token yesterday, and has signed in again just now.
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

// leave has SCIM deactivate the user if it manages them. Otherwise the provider has not confirmed them for a day.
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

// changeTool lets the gateway see the tool, and then another definition of it.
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
	list()
}

var pendingApproval = regexp.MustCompile(`approval by role leads.*/approvals/(\w+)`)

// call calls the tool. If the call waits for the role leads, a lead approves it and the client repeats it.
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
	got.response = s.send("tools/call", params)
	got.received = *s.received.Load()
	return got
}

// send makes a request at the client's endpoint. params are members, without braces.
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

// guard is one protection. Every call asks for the account payroll, so a rule about that account applies to it.
type guard struct {
	name    string
	declare func(*scene) // adds the resources that make up the guard
	impose  func(*scene) // acts after the client has connected
	provoke func(*scene) // runs before the call, with and without the guard
	holds   func(callOutcome) bool
}

// circumstance is a variation of the setup, such as the endpoint or the kind of token, under which every guard must still work.
type circumstance struct {
	name    string
	arrange func(*scene) // runs before any resource is applied
	react   func(*scene) // runs after the guard is in place
	without []string     // the guards that do not exist in this circumstance
}
