//go:build interop

package interop

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// anyCall holds tool arguments that none of the test's policies deny.
const anyCall = `{"text":"public prices"}`

func listFrameworks() []framework {
	return []framework{
		{name: "vercel", file: "vercel.mjs", isQuick: true},
		{name: "openai", file: "openai-agents.mjs", isQuick: true},
		{name: "openai-python", file: "openai_agents.py", endsRunAt401: true},
		{name: "langchain", file: "langchain.mjs"},
		{name: "mastra", file: "mastra.mjs"},
	}
}

func TestFrameworksExamplesInTheDocsMatchTheTestedCode(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/frameworks.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range listFrameworks() {
		code, err := os.ReadFile("frameworks/" + f.file)
		if err != nil {
			t.Fatal(err)
		}
		block := regexp.MustCompile("```(js|python)\n" + regexp.QuoteMeta(string(code)) + "```\n")
		if !block.Match(page) {
			t.Errorf("docs/reference/frameworks.md has no code block that equals frameworks/%s: copy the file there", f.file)
		}
	}
}

// The subtests spend most of their time waiting, so goroutines run them all at once. t.Parallel would run only one per CPU core.
func TestFrameworksPassResultsAndGatewayErrorsToTheModel(t *testing.T) {
	t.Parallel()
	situations := map[string]func(*frameworkApp, *testing.T){
		"two users":        (*frameworkApp).checkTwoUsers,
		"missing account":  (*frameworkApp).checkMissingAccount,
		"denial":           (*frameworkApp).checkDenial,
		"rate limit":       (*frameworkApp).checkRateLimit,
		"approval":         (*frameworkApp).checkApproval,
		"confirmation":     (*frameworkApp).checkConfirmation,
		"expiry":           (*frameworkApp).checkExpiry,
		"hanging upstream": (*frameworkApp).checkHangingUpstream,
	}
	w := startWorkplace(t, listFrameworks()...)
	var all sync.WaitGroup
	for _, f := range listFrameworks() {
		all.Go(func() {
			t.Run(f.name, func(t *testing.T) {
				app := startFrameworkApp(t, f, w)
				var running sync.WaitGroup
				for name, check := range situations {
					running.Go(func() { t.Run(name, func(t *testing.T) { check(app, t) }) })
				}
				running.Wait()
			})
		})
	}
	all.Wait()
}

func (a *frameworkApp) newUser(t *testing.T, name string) *person {
	t.Helper()
	return newPerson(t, a.node, "corp", a.name+"-"+name)
}

// connectNotes has a user enter a personal API key for the upstream "notes". It returns the result that the tool
// notes__key must then give.
func connectNotes(t *testing.T, user *person, link string) (result string) {
	t.Helper()
	key := "key-of-" + user.subject
	if err := user.enter(t.Context(), link, key); err != nil {
		t.Fatal(err)
	}
	return digest(key)
}

var linkInText = regexp.MustCompile(`https://[^\s"\\]+`)

func findLink(t *testing.T, text string) string {
	t.Helper()
	link := linkInText.FindString(text)
	if link == "" {
		t.Fatalf("%q has no link", text)
	}
	return link
}

// checkTwoUsers runs agents for two users at the same time, to detect a framework that shares an MCP client or a tool list between users.
func (a *frameworkApp) checkTwoUsers(t *testing.T) {
	ann, bob := a.newUser(t, "ann"), a.newUser(t, "bob")
	annsResult, bobsResult := connectNotes(t, ann, a.node.url+"/connect/notes"), connectNotes(t, bob, a.node.url+"/connect/notes")
	annsRun := a.startWith(t, a.issueToken(t, "Chat", ann), "notes__key")
	bobsRun := a.startWith(t, a.issueToken(t, "Chat", bob), "notes__key")
	for range 2 {
		annsRun.call("notes__key", anyCall, annsResult)
		bobsRun.call("notes__key", anyCall, bobsResult)
	}
	annsRun.finish()
	bobsRun.call("notes__key", anyCall, bobsResult)
	bobsRun.finish()
}

func (a *frameworkApp) checkMissingAccount(t *testing.T) {
	user := a.newUser(t, "new")
	token := a.issueToken(t, "Chat", user)
	before := a.startWith(t, token, "notes__connect_notes")
	if before.offers("notes__key") {
		t.Error("the model is offered notes__key before the user has connected an account")
	}
	link := findLink(t, before.call("notes__connect_notes", "{}", a.node.url+"/connect/notes?"))
	before.finish()

	result := connectNotes(t, user, link)
	after := a.startWith(t, token, "notes__key")
	after.call("notes__key", anyCall, result)
	after.finish()
}

// checkDenial checks that the model sees why a call was denied, whether the agent's setting toolErrors delivers the denial as a tool
// result or as a JSON-RPC error. With a tool result, the model must also see the advice to ask an operator.
func (a *frameworkApp) checkDenial(t *testing.T) {
	const reason, advice = "is not allowed to call the tool desk/lookup", "ask an operator"
	for agent, wanted := range map[string][]string{"Chat": {reason, advice}, "ChatWithErrors": {reason}} {
		r := a.startWith(t, a.issueToken(t, agent, a.newUser(t, "ann")), "desk__lookup")
		if r.offers("desk__hang") {
			t.Errorf("the model of %s is offered desk__hang, which no policy permits", agent)
		}
		r.call("desk__lookup", ownCall(t), wanted...)
		r.call("desk__lookup", anyCall, "lookup is done")
		r.finish()
	}
	a.wantRuns(t, 0)
}

// checkRateLimit checks that the model is told about a rate limit. The tests of all frameworks share a limit of one call a minute, so even
// the first call may be refused.
func (a *frameworkApp) checkRateLimit(t *testing.T) {
	r := a.startWith(t, a.issueToken(t, "Chat", a.newUser(t, "ann")), "desk__export")
	done := 0
	seen := r.call("desk__export", ownCall(t))
	for ; done < 2 && strings.Contains(seen, "export is done"); done++ {
		seen = r.call("desk__export", ownCall(t))
	}
	if want := regexp.MustCompile(`is limited to 1 .*try again in \d+ s`); !want.MatchString(seen) {
		t.Errorf("after %d calls, the model sees %q, want a match of %q", done, seen, want)
	}
	r.finish()
	a.wantRuns(t, done)
}

// checkApproval checks that the model gets the link for a call that needs approval. The gateway sends that link only after waiting for
// approvalWait, so the framework's call timeout must be longer.
func (a *frameworkApp) checkApproval(t *testing.T) {
	a.checkRepeatAfterApproval(t, "refund", newPerson(t, a.node, "corp", "lead"), "needs approval by role leads")
}

func (a *frameworkApp) checkConfirmation(t *testing.T) {
	a.checkRepeatAfterApproval(t, "send", a.newUser(t, "ann"), "has not been made yet")
}

func (a *frameworkApp) checkRepeatAfterApproval(t *testing.T, tool string, approver *person, reason string) {
	r := a.startWith(t, a.issueToken(t, "Chat", a.newUser(t, "ann")), "desk__"+tool)
	seen := r.call("desk__"+tool, ownCall(t), reason, a.node.url+"/approvals/", "repeat the same call")
	a.wantRuns(t, 0)
	approver.approve(t, findLink(t, seen))
	r.call("desk__"+tool, ownCall(t), tool+" is done")
	r.finish()
	a.wantRuns(t, 1)
}

// checkExpiry lets the agent's token expire during a tool call. That call must run exactly once. The next call must be refused, and a new
// run with the expired token must fail before it reaches the model.
func (a *frameworkApp) checkExpiry(t *testing.T) {
	var token string
	var r *agentRun
	await(t, "a call that is sent in time", func() error {
		token = a.issueToken(t, "Chat", a.newUser(t, "ann"), "--ttl", expiringLifetime.String())
		r = a.start(t, token)
		if r.outcome == nil {
			r.attempt("desk__report", ownCall(t))
		}
		if a.countRuns(t) == 0 {
			return errors.New("the call has not reached the upstream")
		}
		return nil
	})
	r.wantResult("report is done")
	if a.endsRunAt401 {
		r.attempt("desk__report", ownCall(t))
		r.wantFailure()
	} else {
		r.call("desk__report", ownCall(t), "the token has expired")
		r.finish()
	}
	a.start(t, token).wantFailure()
	a.wantRuns(t, 1)
}

// checkHangingUpstream checks that an agent keeps working although two upstreams hang. The upstream "stuck" never responds, and the
// upstream "slow" responds to everything except the tool call.
func (a *frameworkApp) checkHangingUpstream(t *testing.T) {
	r := a.startWith(t, a.issueToken(t, "ChatInOutage", a.newUser(t, "ann")), "desk__lookup", "slow__hang")
	r.call("slow__hang", ownCall(t), "did not respond", "the call may have run")
	r.call("desk__lookup", anyCall, "lookup is done")
	r.finish()
	a.wantRuns(t, 1)
}

// When a user must open a link, for example to approve a call, the gateway sends an MCP elicitation. LangChain, configured with a
// checkpointer, must then pause the agent and return the link to the application.
func TestFrameworksPauseWhenTheUserMustOpenALink(t *testing.T) {
	t.Parallel()
	f := framework{name: "langchain", file: "langchain-checkpointer.mjs"}
	app := startFrameworkApp(t, f, startWorkplace(t, f))
	user := app.newUser(t, "new")
	token := app.issueToken(t, "Chat", user)
	awaitPause := func(tool, arguments string) (link string) {
		r := app.startWith(t, token, tool)
		r.attempt(tool, arguments)
		if r.outcome == nil || r.outcome.failed {
			t.Fatalf("after %s, the outcome is %+v and the messages are %+v, want a pause", tool, r.outcome, r.turn.Messages)
		}
		return findLink(t, r.outcome.text)
	}
	result := connectNotes(t, user, awaitPause("notes__connect_notes", "{}"))
	user.approve(t, awaitPause("desk__send", ownCall(t)))
	r := app.startWith(t, token, "notes__key", "desk__send")
	r.call("notes__key", anyCall, result)
	r.call("desk__send", ownCall(t), "send is done")
	r.finish()
	app.wantRuns(t, 1)
}
