package credential

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// waitForFailure waits until the shared credential of an upstream reports a failure with this reason, or none if reason is empty.
func (f *fixture) waitForFailure(upstream string, reason raftfsm.FailureReason) *raftfsm.Credential {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	id := raftfsm.CredentialID(upstream, raftfsm.SubjectGateway)
	for {
		view := f.store.Read()
		changed := view.WatchCredential(id)
		c, ok := view.Credential(id)
		if !ok {
			c = &raftfsm.Credential{}
		}
		if c.FailureReason == reason && (c.Failures > 0) == (reason != "") && (c.Problem != "") == (reason != "") {
			return c
		}
		if changed.Wait(ctx) != nil {
			f.t.Fatalf("the credential of %s is %+v, want the reason %q", upstream, c, reason)
		}
	}
}

// awaitReports waits until the node has finished reporting credential failures to the leader. Seeing a report in the replicated state is
// not enough: until the sending goroutine returns, a further failure would be counted but not reported.
func (f *fixture) awaitReports() {
	for {
		f.failures.mu.Lock()
		inFlight := len(f.failures.inFlight)
		f.failures.mu.Unlock()
		if inFlight == 0 {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func TestTokenRequestFailuresAreRecordedInTheReplicatedState(t *testing.T) {
	// Nothing listens on port 1. The port of a closed test server would not do, because another test might reuse it.
	const nowhere = "http://127.0.0.1:1"
	for name, c := range map[string]struct {
		status int
		body   string
		want   raftfsm.FailureReason
	}{
		"client":          {401, `{"error":"invalid_client"}`, raftfsm.FailureClient},
		"client, no code": {401, `no`, raftfsm.FailureClient},
		"grant, 401":      {401, `{"error":"invalid_grant"}`, raftfsm.FailureRefused},
		"client, 400":     {400, `{"error":"unauthorized_client"}`, raftfsm.FailureClient},
		"scope":           {400, `{"error":"invalid_scope"}`, raftfsm.FailureScope},
		"rate":            {429, `{"error":"slow_down"}`, raftfsm.FailureRefused},
		"nonsense":        {200, `<html>`, raftfsm.FailureAnswer},
		"broken":          {500, `oops`, raftfsm.FailureAnswer},
		"closed":          {0, ``, raftfsm.FailureUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var works atomic.Bool
			s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
				if works.Load() {
					grant(w, "t", `,"expires_in":3600`)
					return
				}
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			})
			at := s.URL
			if c.status == 0 {
				at = nowhere
			}
			u := f.put(raftfsm.Upstream{TokenURL: at}, "x")
			fails := func() {
				t.Helper()
				if _, err := f.Credential(t.Context(), u, ""); err == nil {
					t.Fatal("Credential succeeded although the token request fails")
				}
			}
			fails()
			first := f.waitForFailure("crm", c.want)
			f.awaitReports()
			if c.status != 0 && c.status != 200 && !strings.Contains(first.Problem, fmt.Sprint(c.status)) {
				t.Errorf("problem = %q, want it to name status %d", first.Problem, c.status)
			}
			f.clock.Add(int64(time.Minute))
			fails()
			if again := f.waitForFailure("crm", c.want); again.ModifyIndex != first.ModifyIndex {
				t.Error("an unchanged failure was committed again a minute later")
			}
			f.clock.Add(int64(reportInterval))
			fails()
			f.awaitReports()
			if got := f.waitForFailure("crm", c.want).Failures; got != 3 {
				t.Errorf("the state counts %d failures, want 3", got)
			}
			if c.status == 0 {
				return
			}
			works.Store(true)
			f.clock.Add(int64(reportInterval))
			if _, err := f.Credential(t.Context(), u, ""); err != nil {
				t.Fatal(err)
			}
			f.waitForFailure("crm", "")
		})
	}
}

// A local failure, here that of writing the audit record, does not mean that the credential or its authorization server is at fault.
func TestLocalFailuresAreNotRecordedAsCredentialFailures(t *testing.T) {
	f := newFixture(t)
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) { grant(w, "t", "") })
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	f.forbidden = context.DeadlineExceeded
	_, err := f.Credential(t.Context(), u, "")
	if reason := reasonOf(err); err == nil || reason != "" {
		t.Errorf("the local failure %v has the reason %q, want an error without a reason", err, reason)
	}
}

func TestRepeatedRejectionsOfACredentialAreRecorded(t *testing.T) {
	f := newFixture(t)
	var status atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	t.Cleanup(s.Close)
	u := f.put(raftfsm.Upstream{TokenURL: s.URL, URL: s.URL}, "x")
	answers := func(code int64) {
		t.Helper()
		status.Store(code)
		resp, err := f.Do(t.Context(), u, &transport.Call{Method: http.MethodPost, URL: s.URL, Header: http.Header{}})
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
	for _, code := range []int64{401, 401, 200, 401, 401, 500} {
		answers(code)
	}
	f.waitForFailure("crm", "")
	answers(401)
	if c := f.waitForFailure("crm", raftfsm.FailureRejected); c.Problem != rejectedMessage || c.Failures != rejectionThreshold {
		t.Errorf("the credential records %d failures with %q, want rejectionThreshold and rejectedMessage", c.Failures, c.Problem)
	}
	answers(500)
	f.waitForFailure("crm", raftfsm.FailureRejected)
	answers(200)
	f.waitForFailure("crm", "")
}

func TestEdgeNodesMayReportRejectedCredentialsButNotTokenEndpointFailures(t *testing.T) {
	f := newFixture(t)
	u := f.put(raftfsm.Upstream{TokenURL: "https://as.example", Regions: []string{"eu"}}, "x")
	note := func(reason raftfsm.FailureReason) *raftfsm.NoteFailures {
		n := &raftfsm.NoteFailures{Upstream: "crm", UpstreamIndex: u.ModifyIndex, Reason: reason}
		if reason != "" {
			n.Failures = 1
		}
		return n
	}
	may := func(what string, edge string, n *raftfsm.NoteFailures, want bool) {
		t.Helper()
		if got := edgeMayReport(f.store.Read(), edge, n); got != want {
			t.Errorf("edgeMayReport for %s = %v, want %v", what, got, want)
		}
	}
	may("what the upstream answers", "n1", note(raftfsm.FailureRejected), true)
	may("the same, from where the upstream is not used", "n9", note(raftfsm.FailureRejected), false)
	may("what a token endpoint answers", "n1", note(raftfsm.FailureClient), false)
	for reason, want := range map[raftfsm.FailureReason]bool{raftfsm.FailureClient: false, raftfsm.FailureRejected: true} {
		if _, err := f.store.Apply(t.Context(), note(reason)); err != nil {
			t.Fatal(err)
		}
		may("the end of "+string(reason), "n1", note(""), want)
	}
}

const unknownClient = `{"error":"invalid_client"}`

func TestTokenEndpointFailureThatAffectsAllUsersIsRecordedUntilARequestSucceeds(t *testing.T) {
	gone := func(f *fixture) {
		t.Helper()
		f.waitForFailure("crm", "")
		if c, ok := f.store.Read().Credential("crm:gateway"); ok {
			t.Errorf("the failure record %+v still exists, want it removed", c)
		}
	}
	t.Run("on behalf of users", func(t *testing.T) {
		f, s := newFixture(t), newBothServers(t)
		u := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
		f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("ann's")}, "", time.Now().Add(time.Hour))
		ask := func(status int, body string) error {
			s.setTokenHandler(func(url.Values) (int, string) { return status, body })
			f.clock.Add(int64(time.Minute))
			_, err := f.Credential(t.Context(), u, ann)
			return err
		}
		if err := ask(400, `{"error":"invalid_grant"}`); !errors.Is(err, ErrConnect) {
			t.Errorf("invalid_grant for one user = %v, want ErrConnect", err)
		}
		gone(f)
		if ask(401, unknownClient) == nil {
			t.Error("Credential succeeded although the token request fails")
		}
		f.waitForFailure("crm", raftfsm.FailureClient)
		if err := ask(200, `{"access_token":"t","token_type":"Bearer","issued_token_type":"urn:ietf:params:oauth:token-type:access_token",`+
			`"expires_in":600}`); err != nil {
			t.Error(err)
		}
		gone(f)
	})
	t.Run("that users connect", func(t *testing.T) {
		f, a := newFixture(t), newAuthority(t)
		f.setUpAccounts(a)
		a.setTokenHandler(respondWith(400, `{"error":"invalid_grant"}`))
		if f.finish(f.begin()) == nil {
			t.Error("finish succeeded although the code was refused")
		}
		gone(f)
		a.setTokenHandler(respondWith(401, unknownClient))
		if f.finish(f.begin()) == nil {
			t.Error("finish succeeded although the client is unknown")
		}
		f.waitForFailure("crm", raftfsm.FailureClient)
		a.setTokenHandler(nil)
		c := f.connect()
		gone(f)

		f.clock.Add(int64(reportInterval))
		a.setTokenHandler(respondWith(401, unknownClient))
		at := endpoint{f.Manager}
		if _, failure := at.Refresh(t.Context(), c, crypto.SecretString("r")); failure == nil {
			t.Error("Refresh succeeded although the client is unknown")
		}
		f.waitForFailure("crm", raftfsm.FailureClient)
		a.setTokenHandler(nil)
		if _, failure := at.Refresh(t.Context(), c, crypto.SecretString("r")); failure != nil {
			t.Errorf("Refresh failed: %v", failure.Reason)
		}
		gone(f)
	})
}
