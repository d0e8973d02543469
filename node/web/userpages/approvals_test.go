package userpages

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const requestPath = "/approvals/a1"

// newApprovalFixture returns a fixture in which one call waits for approval: the request "a1", which SupportAgent made for alice. Both
// alice and bob have the role "leads".
func newApprovalFixture(t *testing.T, approver, arguments string) *fixture {
	t.Helper()
	f := newFixture(t)
	f.console.AddApprovalPages(approval.New(approval.Config{
		Store: f.state, Control: f.state.Control, Audit: func(context.Context, audit.Record) error { return nil },
	}, nil))
	binding := crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.ApprovalSecret("a1"), Generation: 1}
	sealed, err := f.state.Control.Seal(crypto.SecretString(arguments), binding)
	if err != nil {
		t.Fatal(err)
	}
	u, _ := f.state.Read().Upstream("open")
	f.state.Must(
		&raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{"corp#alice", "corp#bob"}}},
		&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "big-refunds", Description: "Four eyes."}},
		&raftfsm.PutTools{Upstream: "open", Tools: []raftfsm.Tool{{Name: "refund", Digest: make([]byte, 32), Description: "Pays back."}}},
		&raftfsm.PutApproval{Time: time.Now().UnixMilli(), Arguments: sealed, Approval: raftfsm.Approval{
			ID: "a1", Agent: "SupportAgent", User: "corp#alice", Upstream: "open", UpstreamIndex: u.ModifyIndex, Tool: "refund",
			Policies: []string{"big-refunds#3", "big-refunds#4"}, Approvers: []string{approver}, State: raftfsm.ApprovalPending,
			ExpireTime: time.Now().Add(time.Hour).UnixMilli(),
		}},
	)
	return f
}

func (f *fixture) wantApproval(want raftfsm.ApprovalState) {
	f.t.Helper()
	if a, _ := f.state.Read().Approval("a1"); a.State != want {
		f.t.Fatalf("the request is %s, want %s", a.State, want)
	}
}

func TestApproverSeesTheWholeRequestAndApprovesIt(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{"amount":12345678901234567890,"memo":"<b>a\u202e1","to":{"n\u200bame":["x"]}}`)
	f.signIn(f.browser, "bob")
	f.browser.get(f.gateway.URL+PathApprovals).assertPage(t, http.StatusOK, "Waiting for you open/refund SupportAgent for")
	page := f.browser.get(f.gateway.URL + requestPath)
	page.assertPage(t, http.StatusOK, "Approve this call?", "SupportAgent asks to call refund at open", "corp#alice", "Pays back.",
		"required by big-refunds Four eyes. Waits for",
		"Expires in", "contain invisible characters", `amount 12345678901234567890 memo "<b>a[U+202E]1" to { "n[U+200B]ame": [ "x" ] }`)
	if policy := page.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "frame-ancestors 'none'") {
		t.Errorf("the content security policy is %q, want one that forbids frames", policy)
	}
	f.browser.submit(page, requestPath, url.Values{"do": {"approve"}}).assertPage(t, http.StatusOK, "This call is approved", "Approved by")
	f.browser.submit(page, requestPath, url.Values{"do": {"deny"}}).assertPage(t, http.StatusConflict, "no longer open")
	f.wantApproval(raftfsm.ApprovalApproved)
	f.browser.get(f.gateway.URL+PathApprovals).assertPage(t, http.StatusOK, "No call waits")
}

func TestApproverIsToldThatTheToolIsOff(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{}`)
	f.state.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{
		Name: "never", Rules: []raftfsm.PolicyRule{{Deny: true, Everyone: true, Tools: []string{"open/refund"}}},
	}})
	f.signIn(f.browser, "bob")
	page := f.browser.get(f.gateway.URL + requestPath)
	page.assertPage(t, http.StatusOK, "Approve this call?", "This tool is switched off")
	f.browser.submit(page, requestPath, url.Values{"do": {"approve"}}).assertPage(t, http.StatusOK, "This tool is switched off")
	f.state.Must(&raftfsm.DeletePolicy{Name: "never"})
	f.browser.get(f.gateway.URL+requestPath).assertPage(t, http.StatusOK, "can now make exactly this call")
}

func TestUserCanDenyTheirAgentsPendingCallWithAReason(t *testing.T) {
	f := newApprovalFixture(t, "user", `{}`)
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + requestPath)
	long := url.Values{"do": {"deny"}, "reason": {strings.Repeat("ü", approval.MaxReason)}}
	f.browser.submit(page, requestPath, long).assertPage(t, http.StatusUnprocessableEntity, "too long")
	f.browser.submit(page, requestPath, url.Values{"do": {"deny"}, "reason": {"wrong order"}}).assertPage(t, http.StatusOK, ": wrong order")
	f.wantApproval(raftfsm.ApprovalDenied)
}

func TestNonApproversCannotApproveCallsOrSeeOtherUsersArguments(t *testing.T) {
	for name, test := range map[string]struct {
		approver, viewer string
		sees             bool
		status           int
	}{
		"the user, although in the role": {"leads", "alice", true, http.StatusForbidden},
		"a user outside the role":        {"leads", "carol", false, http.StatusNotFound},
		"another user's confirmation":    {"user", "bob", false, http.StatusNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			f := newApprovalFixture(t, test.approver, `{"memo":"canary"}`)
			f.signIn(f.browser, test.viewer)
			list, page := f.browser.get(f.gateway.URL+PathApprovals), f.browser.get(f.gateway.URL+requestPath+"?signed-in=1")
			list.assertPage(t, http.StatusOK, "No call waits")
			posted := f.browser.post(f.gateway.URL+requestPath, page.form(t, PathLogout, url.Values{"do": {"approve"}}))
			posted.assertPage(t, test.status)
			got := []bool{strings.Contains(list.body, requestPath), strings.Contains(page.body, "canary"), strings.Contains(posted.body, "canary")}
			if slices.Contains(got, !test.sees) || strings.Contains(page.body, `value="approve"`) {
				t.Errorf("the list, the page and the response show the request: %v, want %v and no button", got, test.sees)
			}
			f.wantApproval(raftfsm.ApprovalPending)
		})
	}
}

func TestUserCanWithdrawAnApprovalRequestWithoutANewSignIn(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{}`)
	var later atomic.Int64
	f.console.now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	f.signIn(f.browser, "alice")
	later.Store(int64(11 * time.Minute))
	page := f.browser.get(f.gateway.URL + requestPath)
	f.browser.submit(page, requestPath, url.Values{"do": {"withdraw"}}).assertPage(t, http.StatusOK, "This request was withdrawn")
	f.wantApproval(raftfsm.ApprovalWithdrawn)
}

func TestApprovalPageShowsTheOutcomeOfTheCall(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{}`)
	f.signIn(f.browser, "alice")
	for outcome, want := range map[approval.Outcome]string{
		"": "No result is known", approval.NotSent: "was not made", approval.Succeeded: "was made",
	} {
		stored, _ := f.state.Read().Approval("a1")
		used := *stored
		used.State, used.Outcome = raftfsm.ApprovalUsed, string(outcome)
		f.state.Must(&raftfsm.PutApproval{Approval: used, Expect: used.ModifyIndex})
		f.browser.get(f.gateway.URL+requestPath).assertPage(t, http.StatusOK, want)
		list := f.browser.get(f.gateway.URL + PathApprovals)
		list.assertPage(t, http.StatusOK, want)
		list.assertLacks(t, "Status: used")
	}
}

func TestApprovalPageAsksForOneNewSignInIfGroupsMayBeOutdated(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{}`)
	f.signIn(f.browser, "carol")
	f.browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, path := range []string{requestPath, "/approvals/none"} {
		want := "/login?return=" + url.QueryEscape(path+"?signed-in=1") + "&idp=corp"
		if got := f.browser.get(f.gateway.URL + path).Header.Get("Location"); got != want {
			t.Errorf("%s redirects to %q, want %q", path, got, want)
		}
		f.browser.get(f.gateway.URL+path+"?signed-in=1").assertPage(t, http.StatusNotFound, "You cannot see this request")
	}
}

func TestApprovalDecisionNeedsAValidFormAndARecentSignIn(t *testing.T) {
	f := newApprovalFixture(t, "leads", `{}`)
	var later atomic.Int64
	f.console.now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	f.signIn(f.browser, "bob")
	address := f.gateway.URL + requestPath
	form := f.browser.get(address).form(t, requestPath, url.Values{"do": {"approve"}})

	f.newBrowser().post(address, form).assertPage(t, http.StatusForbidden, "Sign in again")
	f.browser.post(address, url.Values{"do": {"approve"}}).assertPage(t, http.StatusForbidden, "no longer valid")
	f.browser.post(address, url.Values{"form": form["form"]}).assertPage(t, http.StatusForbidden, "no longer valid")
	f.browser.FetchSite = "cross-site"
	f.browser.post(address, form).assertPage(t, http.StatusForbidden, "no longer valid")
	f.browser.FetchSite = "same-origin"

	later.Store(int64(11 * time.Minute))
	f.browser.post(address, form).assertPage(t, http.StatusForbidden, "Sign in again")
	f.wantApproval(raftfsm.ApprovalPending)

	later.Store(int64(6 * time.Minute))
	f.browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if got, want := f.browser.get(address).Header.Get("Location"), "/login?return=%2Fapprovals%2Fa1&idp=corp"; got != want {
		t.Errorf("with little time left to read, the page redirects to %q, want %q", got, want)
	}
}

func FuzzListArguments(f *testing.F) {
	f.Add(`{"a":"x\ny","b":[1,{"c":null}]}`)
	f.Add(`{"a":` + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + `}`)
	f.Fuzz(func(t *testing.T, object string) {
		list, err := listArguments([]byte(object))
		if err != nil {
			return
		}
		var members map[string]json.RawMessage
		if err := json.Unmarshal([]byte(object), &members); err != nil || len(members) != len(list) {
			t.Fatalf("listed %d arguments, want %d (err %v)", len(list), len(members), err)
		}
		for _, a := range list {
			if limit := len(object) + 4*maxIndentCost; len(a.Value) > limit {
				t.Errorf("argument %q has %d bytes, want at most %d", a.Name, len(a.Value), limit)
			}
		}
	})
}
