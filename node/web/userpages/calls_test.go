package userpages

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// records is an audit log in memory, whose records already have their outcomes.
type records struct {
	all      []audit.Record
	err      error
	hangs    bool
	searches atomic.Int32
}

// Search implements Records.
func (l *records) Search(ctx context.Context, f audit.Filter, yield func(audit.Record) bool) error {
	l.searches.Add(1)
	if l.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	matching := slices.DeleteFunc(slices.Clone(l.all), func(r audit.Record) bool { return !f.Match(r) })
	slices.Values(f.Page(matching))(yield)
	return l.err
}

// add records a successful call at crm, and returns the record for changes.
func (l *records) add(user, tool string, age time.Duration) *audit.Record {
	l.all = append(l.all, audit.Record{
		Time: time.Now().Add(-age), ID: fmt.Sprint("ID", len(l.all)), Kind: auditrecord.KindUse, Agent: "SupportAgent", User: "corp#" + user,
		Upstream: "crm", Method: "tools/call", Item: tool, Decision: auditrecord.Allowed, Status: "ok",
	})
	return &l.all[len(l.all)-1]
}

func (v *view) assertLacks(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(v.body, text) {
			t.Errorf("%s shows %q, want it left out:\n%s", v.Request.URL, text, v.text())
		}
	}
}

func TestUserSeesOnlyTheirOwnLatestCalls(t *testing.T) {
	f := newFixture(t)
	created := time.Now().Add(-time.Hour).UnixMilli()
	f.state.Must(&raftfsm.PutUser{Time: created, User: raftfsm.User{ID: "corp#carol", IdP: "corp", Subject: "carol"}})
	f.records.add("carol", "of-predecessor", 2*time.Hour)
	f.records.add("carol", "of-carol", time.Minute)
	f.records.add("alice", "last-week", 8*24*time.Hour)
	f.records.add("alice", "this-week", 6*24*time.Hour)
	f.records.add("alice", "only-a-list", time.Minute).Method = "tools/list"

	f.provider.Behave(oauthtest.Behaviour{Subject: "carol"})
	page := f.newBrowser().get(f.gateway.URL + "/calls")
	page.assertPage(t, http.StatusOK, "succeeded of-carol at crm SupportAgent", "UTC ID1")
	page.assertLacks(t, "of-predecessor", "this-week")

	f.signIn(f.browser, "alice")
	address := f.gateway.URL + f.browser.get(f.gateway.URL+"/connect").link(t, "See your recent calls")
	page = f.browser.get(address + "?user=corp%23carol")
	page.assertPage(t, http.StatusOK, "this-week")
	page.assertLacks(t, "of-carol", "last-week", "only-a-list")

	for i := range 50 {
		f.records.add("alice", fmt.Sprint("tool", i), time.Duration(i)*time.Second)
	}
	page = f.browser.get(address)
	page.assertPage(t, http.StatusOK, "its id. succeeded tool0 ", "tool49")
	page.assertLacks(t, "this-week")
}

func TestCallShowsItsStatusAndNothingThatIsForOperators(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.authorizeApp("oa-private", "corp#alice")
	f.putServer("forbidden-listed", raftfsm.Listing{Title: "Payroll", Summary: "Salaries"})
	f.putServer("forbidden-private", raftfsm.Listing{})
	f.putServer("only-for-agents", raftfsm.Listing{})
	namesake := raftfsm.Toolset{Name: "forbidden-private", Include: []raftfsm.ToolsetChoice{{Tools: []string{"crm/*"}}}}
	f.state.Must(&raftfsm.PutToolset{Toolset: namesake})
	for _, c := range []struct{ upstream, decision, status, reason, want string }{
		{"crm", auditrecord.Allowed, "ok", "private", "succeeded <t> at crm"},
		{"crm", auditrecord.Allowed, "tool_error", "", "failed <t> at crm Reason: the tool reported an error to your app. " + effectUnknown},
		{"crm", auditrecord.Allowed, "cancelled", "", "cancelled <t> at crm " + effectUnknown},
		{"crm", auditrecord.Allowed, "input_required", "", "asked for input <t> at crm"},
		{"crm", auditrecord.Allowed, "", "", "no result yet <t> at crm " + effectUnknown},
		{"crm", auditrecord.Denied, "", "<b> forbids it", "refused <t> at crm Reason: <b> forbids it"},
		{"forbidden-listed", auditrecord.Denied, "", "no permit", "refused <t> at Payroll Reason: no permit"},
		{"only-for-agents", auditrecord.Denied, "", "no permit", "refused <t> at only-for-agents Reason: no permit"},
		{"", auditrecord.Denied, "", "the token has expired", "refused <t> Reason: the token has expired"},
		{"forbidden-private", auditrecord.Denied, "", "private", "refused <t>"},
		{"private-and-deleted", auditrecord.Denied, "", "private", "refused <t>"},
	} {
		f.records.all = []audit.Record{{
			Time: time.Now(), Kind: auditrecord.KindUse, User: "corp#alice", Method: "tools/call", Item: "<t>", Token: "oa-private",
			Upstream: c.upstream, Decision: c.decision, Status: c.status, Reason: c.reason, Code: "1001",
			Node: "private", Address: "private", Error: "private", Refusal: "private", Credential: "private",
			Policies: []string{"private"}, Checks: []string{"private"}, Arguments: []byte(`"private"`), Result: []byte(`"private"`),
		}}
		page := f.browser.get(f.gateway.URL + "/calls")
		page.assertPage(t, http.StatusOK, c.want+" An App (app.example)")
		page.assertLacks(t, "private", "may be missing")
	}
}

func TestReasonIsShownOnlyIfItsCodeSaysThatTheCallerWasToldIt(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	denial := f.records.add("alice", "get_customer", 0)
	denial.Decision = auditrecord.Denied
	for _, c := range []struct{ code, reason, want string }{
		{"", "no credential: dial tcp private:443", "your IT team can look it up"}, // as version 0.6.0 records it
		{"1099", "private", "your IT team can look it up"},
		{"1002", "no voter can say: dial udp private:443", "a node of the gateway was cut off"},
		{"1003", "dial tcp private:443", "the gateway could not sign in"},
		{"1004", "sign in again", "sign in again"},
		{"-32602", "there is no such tool", "there is no such tool"},
		{"1005", "too many calls", "too many calls"},
		{"1006", "a redaction refuses it", "a redaction refuses it"},
		{"", "7 more refused calls are not recorded one by one", "7 more refused calls"},
	} {
		denial.Code = c.code
		denial.Reason = c.reason
		page := f.browser.get(f.gateway.URL + "/calls")
		page.assertPage(t, http.StatusOK, "Reason: "+c.want)
		page.assertLacks(t, "private")
	}
}

func TestCallsPageAdmitsItsGaps(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.records.add("alice", "get_customer", 0)
	f.records.err = audit.MissingError{"private-node": errors.New("private")}
	page := f.browser.get(f.gateway.URL + "/calls")
	page.assertPage(t, http.StatusOK, "get_customer", "did not answer", "refusals in a row are summarized", "waits for approval")
	page.assertLacks(t, "private")

	f.records.err = errors.New("private")
	page = f.browser.get(f.gateway.URL + "/calls")
	page.assertPage(t, http.StatusServiceUnavailable, "could not search")
	page.assertLacks(t, "private")
}

func TestEachUserHasOneSearchAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &records{hangs: true}
		finder := callFinder{records: log}
		for i, step := range []struct {
			user     string
			patience time.Duration
			want     int32
		}{{"alice", time.Second, 1}, {"alice", time.Second, 1}, {"bob", time.Hour, 2}, {"alice", time.Hour, 3}} {
			ctx, leave := context.WithTimeout(t.Context(), step.patience)
			_, err := finder.find(ctx, &raftfsm.User{ID: step.user}, time.Now())
			leave()
			synctest.Wait()
			if got := log.searches.Load(); got != step.want || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("request %d: %d searches have begun (err %v), want %d and a timeout", i, got, err, step.want)
			}
		}
	})
}

func TestFailedHandshakeIsListedOnceWithItsReason(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.records.add("alice", "earlier-call", time.Hour)
	handshake := func(method, status string, cause auditrecord.Cause) {
		r := f.records.add("alice", "", time.Minute)
		r.Kind, r.Decision = auditrecord.KindOutcome, ""
		r.Method, r.Status, r.Cause = method, status, cause
	}
	handshake("initialize", "upstream_error", auditrecord.CauseRejected)
	for range 60 {
		handshake("initialize", "upstream_error", auditrecord.CauseUnreachable)
	}
	handshake("initialize", "ok", "")
	handshake("initialize", "connect", "")
	handshake("server/discover", "error", "")

	page := f.browser.get(f.gateway.URL + "/calls")
	page.assertPage(t, http.StatusOK, "earlier-call", "failed Connecting your app at crm Reason: the server could not be reached.", "ID61",
		"Reason: the server refused access")
	if got := strings.Count(page.text(), "Connecting your app"); got != 2 {
		t.Errorf("the page lists %d handshakes, want one for each of the two reasons:\n%s", got, page.text())
	}
}
