//go:build faults

package faults

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestCheckerAcceptsOnlyCredentialLossesThatAFaultExplains(t *testing.T) {
	const s = time.Second
	uncertain := lostCredential{at: 80 * s, credential: credential{
		ID: "ledger:user/corp#ann", State: "uncertain", Problem: "the outcome is unknown",
	}}
	uncertain.credential.Attempt = &struct{ ID, Node string }{"a1", "voter1"}
	given := uncertain
	given.credential.Problem = "node voter1 began a refresh and " + givenUp
	ended := uncertain
	ended.credential.State = "ended"
	none := uncertain
	none.credential.Attempt = nil
	seen := attemptTrace{attempt: "a1", node: "voter1", at: map[Step]time.Duration{StepBegun: 10 * s, StepMarked: 11 * s}}
	kept := attemptTrace{attempt: "a1", node: "voter1", at: map[Step]time.Duration{StepBegun: 10 * s, StepKept: 12 * s}}
	at := func(k Kind, node string, from, to time.Duration) []injectedFault {
		return []injectedFault{{Placed: Placed{Kind: k}, node: node, attempt: "another", from: from, to: to}}
	}
	for name, c := range map[string]struct {
		lost   lostCredential
		way    attemptTrace
		faults []injectedFault
		fine   bool
	}{
		"no fault at all":                    {uncertain, seen, nil, false},
		"its node was killed":                {uncertain, seen, at(Kill, "voter1", 12*s, 14*s), true},
		"its node was killed before":         {uncertain, seen, at(Kill, "voter1", 2*s, 4*s), false},
		"its node was killed after":          {uncertain, seen, at(Kill, "voter1", 81*s, 82*s), false},
		"and after it was kept":              {uncertain, kept, at(Kill, "voter1", 13*s, 14*s), false},
		"its node is down":                   {uncertain, seen, at(Kill, "voter1", 12*s, 0), true},
		"another node was killed":            {uncertain, seen, at(Kill, "voter2", 12*s, 14*s), false},
		"its node lost its power":            {uncertain, seen, at(Power, "voter1", 12*s, 14*s), true},
		"its node reached nobody":            {uncertain, seen, at(Unplug, "voter1", 9*s, 11*s), true},
		"a pause is no reason":               {uncertain, seen, at(Pause, "voter1", 12*s, 14*s), false},
		"nor the loss of leadership":         {uncertain, seen, at(Transfer, "voter1", 12*s, 14*s), false},
		"nor to be cut off":                  {uncertain, seen, at(Leader, "voter1", 12*s, 14*s), false},
		"but for what came after its time":   {given, kept, at(Leader, "voter1", 13*s, 75*s), true},
		"if it was for long":                 {given, kept, at(Leader, "voter1", 13*s, 29*s), false},
		"its answer was lost":                {uncertain, seen, []injectedFault{{Placed: Placed{Kind: Lost}, attempt: "a1"}}, true},
		"the answer of another was lost":     {uncertain, seen, at(Lost, "voter1", 12*s, 14*s), false},
		"no fault ends a credential":         {ended, seen, at(Kill, "voter1", 12*s, 14*s), false},
		"nor makes it uncertain for nothing": {none, seen, at(Kill, "voter1", 12*s, 14*s), false},
	} {
		if problem := judge(c.lost, c.way, c.faults); (problem == "") != c.fine {
			t.Errorf("%s: judge = %q, want accepted = %v", name, problem, c.fine)
		}
	}
}

func TestCheckerBlamesADroppedTokenRequestOnlyForThatUsersNextLostCredential(t *testing.T) {
	loss := func(at time.Duration, id, attempt string) lostCredential {
		return lostCredential{at: at, credential: credential{ID: id, State: "uncertain", Attempt: &struct{ ID, Node string }{attempt, "voter1"}}}
	}
	losses := []lostCredential{loss(1, "ann", "earlier"), loss(3, "bob", "another's"), loss(5, "ann", "later"), loss(4, "ann", "next")}
	faults := []injectedFault{{Placed: Placed{Kind: Dropped}, credential: "ann", attempt: "held back", from: 2}}
	attributeDrops(faults, losses)
	for _, l := range losses {
		attempt := l.credential.attempt()
		if got, want := judge(l, attemptTrace{}, faults) == "", attempt == "next"; got != want {
			t.Errorf("the loss at the attempt %q is explained: %t, want %t", attempt, got, want)
		}
	}
}

func TestCheckerFindsRefreshTokensThatWereSavedToDiskButNeverUsed(t *testing.T) {
	faults := []injectedFault{
		{Placed: Placed{Kind: Kill, Place: AtKept}, attempt: "stored", next: "t1"},
		{Placed: Placed{Kind: Kill, Place: AtKept}, attempt: "forgotten", next: "t2"},
		{Placed: Placed{Kind: Kill, Place: AtKept}, credential: "ann's", from: 5, attempt: "delivered", next: "t3"},
		{Placed: Placed{Kind: Kill, Place: AtKept}, credential: "ann's", from: 9, attempt: "forgotten too", next: "t7"},
		{Placed: Placed{Kind: Kill, Place: AtAnswered}, attempt: "not on disk", next: "t4"},
		{Placed: Placed{Kind: Transfer, Place: AtPost}, attempt: "late", next: "t5", deposed: true},
		{Placed: Placed{Kind: Transfer, Place: AtPost}, attempt: "later", next: "t6", deposed: true},
	}
	loss := lostCredential{at: 7, credential: credential{ID: "ann's", State: "uncertain"}}
	presented := func(value string) int { return map[string]int{"t1": 1, "t5": 1}[value] }
	found := undelivered(faults, []lostCredential{loss}, presented)
	if len(found) != 2 || !strings.Contains(found[0], "forgotten") || !strings.Contains(found[1], "forgotten too") {
		t.Errorf("undelivered results = %q, want the two forgotten ones", found)
	}
	if n := deliveredLate(faults, presented); n != 1 {
		t.Errorf("%d were delivered late, want 1", n)
	}
}

// This checks the fake authorization server itself. It must record the reuse of a refresh token and revoke that token's successor, and it
// must be able to delay and drop a response.
func TestFakeAuthServerDetectsRefreshTokenReuseAndCanDropResponses(t *testing.T) {
	clk := clock{time.Now()}
	r, a := newRecorder(clk), newAuthServer("https://hub", time.Minute)
	mux := http.NewServeMux()
	a.handle(mux, r)
	a.Grant(&oauthtest.Family{Client: oauthtest.ClientID, Subject: "ann"})
	first := a.lastRefreshToken("ann")
	present := func(value string) (status int) {
		defer func() {
			if recover() != nil {
				status = 0 // Status 0 stands for no response.
			}
		}()
		body := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {value}}.Encode()
		req := httptest.NewRequest(http.MethodPost, asPath+"/token", strings.NewReader(body))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.SetBasicAuth(oauthtest.ClientID, url.QueryEscape(oauthtest.ClientSecret))
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, req)
		return w.Code
	}
	if status := present(first); status != http.StatusOK {
		t.Fatalf("first use of a refresh token = %d, want 200", status)
	}
	second := a.lastRefreshToken("ann")
	if len(r.listReused()) != 0 {
		t.Error("a token that was used once is reported as reused")
	}
	if status := present(first); status != http.StatusBadRequest {
		t.Errorf("second use of a refresh token = %d, want 400", status)
	}
	if status := present(second); status != http.StatusBadRequest {
		t.Errorf("using the successor of a reused token = %d, want 400", status)
	}
	if all := r.listReused(); len(all) != 1 || len(all[0]) != 2 || r.timesPresented(first) != 2 || r.countTokens() != 2 {
		t.Errorf("reused tokens = %+v, want one, used twice", all)
	}

	a.Grant(&oauthtest.Family{Client: oauthtest.ClientID, Subject: "bob"})
	third := a.lastRefreshToken("bob")
	held := a.delayResponse("bob")
	answered := make(chan int, 1)
	go func() { answered <- present(third) }()
	fourth := <-held.arrived
	if fourth != a.lastRefreshToken("bob") || r.timesPresented(third) != 1 {
		t.Error("a delayed response was not recorded before it was sent")
	}
	held.release <- false
	if status := <-answered; status != 0 {
		t.Errorf("status of a dropped response = %d, want none", status)
	}
	if status := present(fourth); status != http.StatusOK {
		t.Errorf("using the token of a dropped response = %d, want 200", status)
	}
}

func TestFaultPlanInjectsEveryFaultAtEveryStepOfARefresh(t *testing.T) {
	kinds := []Kind{Kill, Pause, Transfer, Lost, Leader}
	take := func(seed uint64, n int) (all []Placed) {
		next := planPlacedFaults(seed, kinds)
		for range n {
			all = append(all, next())
		}
		return all
	}
	const round = 7*9 + 1 // One round of the plan has 9 faults at each of the 7 points of a refresh, plus one lost response.
	if !slices.Equal(take(3, 2*round), take(3, 2*round)) {
		t.Error("the same seed gives different plans")
	}
	if slices.Equal(take(3, round), take(4, round)) {
		t.Error("different seeds give the same plan")
	}
	count := map[string]int{}
	for _, p := range take(3, round) {
		count[string(p.Kind)+" "+string(p.Place)]++
		if !slices.Contains(kinds, p.Kind) {
			t.Errorf("%s was not wanted", p)
		}
	}
	if len(count) != 7*4+1 || count["pause kept"] != 3 || count["transfer kept"] != 2 || count["kill begin"] != 1 || count["lost post"] != 1 {
		t.Errorf("faults in a round = %v, want every fault at every step", count)
	}
}

// This checks the harness that pauses refreshes: only the first report of the chosen step blocks, until the test releases it.
func TestRefreshCanBePausedAtAChosenStep(t *testing.T) {
	s, err := listenSteps(t.TempDir()+"/steps", clock{time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	}()
	report := func(step Step, credential string) {
		if err := reportStep(s.path, step, credential); err != nil {
			t.Error(err)
		}
	}
	report(StepBegin, "")
	report(StepBegun, "ledger:user/corp#ann")
	trap, gone := s.setTrap(StepMarked), make(chan struct{})
	go func() {
		report(StepMarked, "")
		close(gone)
	}()
	v := <-trap
	if v.credential != "ledger:user/corp#ann" || v.node != "n" || v.step != StepMarked {
		t.Errorf("held attempt = %+v, want ann's on node n at the step marked", v)
	}
	report(StepAnswered, "") // This report returns at once, because the test pauses only at StepMarked.
	select {
	case <-gone:
		t.Error("the held attempt continued before it was released")
	default:
	}
	v.release()
	<-gone
	report(StepMarked, "") // setTrap pauses only once, so a second report of the same step returns at once.
	if w, ok := s.traceOf("a"); !ok || len(w.at) != 4 {
		t.Errorf("recorded steps = %+v, want 4", w)
	}
}

// reportStep reports a step of a token refresh to the test's Unix socket, as a node would, and waits until the test lets it continue.
func reportStep(path string, step Step, credential string) error {
	conn, err := net.Dial("unix", path)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := json.NewEncoder(conn).Encode(map[string]any{"Node": "n", "Attempt": "a", "Credential": credential, "Step": step}); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, conn)
	return err
}
