package approval

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const webhookURL = "https://canary-host.example/canary-path"

// webhookBench is a fixture in which a leader node posts approval requests to a fake webhook. It runs in virtual time.
type webhookBench struct {
	t      *testing.T
	state  *statetest.State
	health *health.Registry

	mu         sync.Mutex // protects the fields below
	respond    func(body string) (status int, err error)
	bodies     []string
	retryAfter string
	// posts records when each webhook was called. The webhooks are told apart by the query string of their URL, which is the key.
	posts map[string][]time.Time
}

func newWebhookBench(t *testing.T) *webhookBench {
	b := &webhookBench{t: t, state: statetest.New(t, "https://gateway.example"), health: health.New(slog.New(slog.DiscardHandler))}
	b.state.Must(
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Payer"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "bank", URL: "https://bank.example/mcp", Grant: raftfsm.GrantNone}},
	)
	b.posts = map[string][]time.Time{}
	b.respondWith(http.StatusOK, nil)
	return b
}

func (b *webhookBench) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	if !strings.HasPrefix(r.URL.String(), webhookURL) || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
		b.t.Errorf("got %s %s as %s, want JSON posted to the webhook", r.Method, r.URL, r.Header.Get("Content-Type"))
	}
	if r.URL.RawQuery == "silent" {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.posts[r.URL.RawQuery] = append(b.posts[r.URL.RawQuery], time.Now())
	b.bodies = append(b.bodies, string(body))
	status, err := b.respond(string(body))
	return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {b.retryAfter}}, Body: http.NoBody}, err
}

func (b *webhookBench) respondWith(status int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.respond = func(string) (int, error) { return status, err }
}

func (b *webhookBench) setWebhook() {
	binding := crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.ApprovalWebhookSecret, Generation: 1}
	sealed, err := b.state.Control.Seal(crypto.SecretString(webhookURL), binding)
	if err != nil {
		b.t.Fatal(err)
	}
	settings := raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example", WebhookGeneration: 1}
	b.state.Must(&raftfsm.PutSettings{Settings: settings, Webhook: sealed})
}

func (b *webhookBench) setRoleWebhook(role, query string) {
	binding := crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.RoleWebhookSecret(role), Generation: 1}
	sealed, err := b.state.Control.Seal(crypto.SecretString(webhookURL+"?"+query), binding)
	if err != nil {
		b.t.Fatal(err)
	}
	b.state.Must(&raftfsm.PutRole{Role: raftfsm.Role{Name: role, WebhookGeneration: 1}, Webhook: sealed})
}

func (b *webhookBench) ask(id, tool string, approvers ...string) {
	u, _ := b.state.Read().Upstream("bank")
	b.state.Must(&raftfsm.PutApproval{Time: time.Now().UnixMilli(), Arguments: []byte("sealed"), Approval: raftfsm.Approval{
		ID: id, Agent: "Payer", Upstream: "bank", UpstreamIndex: u.ModifyIndex, Tool: tool, Approvers: approvers,
		Policies: []string{"check scanner: it pays canary"},
		State:    raftfsm.ApprovalPending, ExpireTime: time.Now().Add(time.Hour).UnixMilli(),
	}})
}

// lead starts the leader's background task that posts approval requests to the webhook. The returned function stops the task.
func (b *webhookBench) lead() (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	go Announce(ctx, New(Config{Store: b.state, Control: b.state.Control}, nil), b, b.health)
	return func() { cancel(); synctest.Wait() }
}

// after sleeps for d, checks that the webhook's health state equals want, and returns the messages that were posted in the meantime.
func (b *webhookBench) after(d time.Duration, want health.State) (bodies []string) {
	b.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var got health.Condition
	for _, got = range b.health.Conditions() {
	}
	if got.State != want || strings.Contains(got.Message, "canary") {
		b.t.Fatalf("the condition is %+v, want the state %q and no part of the URL", got, want)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	bodies, b.bodies = b.bodies, nil
	return bodies
}

func TestApprovalRequestIsPostedToTheWebhookOnceInSlackFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWebhookBench(t)
		b.setWebhook()
		stop := b.lead()
		b.after(time.Minute, health.Unknown)
		b.ask("a1", "pay`\n<!channel> & \u202e", "leads")
		bodies := b.after(time.Minute, health.OK)
		var got struct {
			Text, Type string
			Approval   Summary
		}
		if len(bodies) != 1 || json.Unmarshal([]byte(bodies[0]), &got) != nil {
			t.Fatalf("posted %q, want one JSON message", bodies)
		}
		const link = "https://gateway.example/approvals/a1"
		want := "Payer asks to call `bank/pay' &lt;!channel&gt; &amp; [U+202E]` and waits for a member of leads. Approve or deny: " + link
		if got.Text != want || got.Type != "approval.requested" || got.Approval.URL != link || got.Approval.Agent != "Payer" {
			t.Errorf("posted %+v, want the text %q with the link and the agent", got, want)
		}
		if strings.Contains(bodies[0], "canary") {
			t.Errorf("posted %s, want no reason of a check, which may quote arguments", bodies[0])
		}
		stop()
		defer b.lead()()
		if again := b.after(time.Minute, health.Unknown); len(again) != 0 {
			t.Errorf("the next leader posted %q, want nothing", again)
		}
	})
}

func TestFailingWebhookIsReportedAndRetriedByTheNextLeader(t *testing.T) {
	for name, failure := range map[string]struct {
		status int
		err    error
	}{
		"server error": {status: http.StatusInternalServerError},
		"redirect":     {status: http.StatusFound},
		"unreachable":  {err: errors.New("lookup canary-host.example: no such host")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newWebhookBench(t)
				b.setWebhook()
				b.respondWith(failure.status, failure.err)
				b.ask("a1", "pay", "leads")
				b.ask("a2", "pay", "leads")
				stop := b.lead()
				if n := len(b.after(5*time.Minute, health.Failing)); n < 8 || n > 16 {
					t.Errorf("made %d attempts in 5 minutes, want 8 to 16", n)
				}
				stop()
				b.respondWith(http.StatusOK, nil)
				defer b.lead()()
				if got := b.after(time.Minute, health.OK); len(got) != 2 || !strings.Contains(got[0], "/a1") {
					t.Errorf("the next leader posted %q, want a1 and then a2", got)
				}
			})
		})
	}
}

func TestMessageRejectedByTheWebhookDoesNotBlockOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWebhookBench(t)
		b.setWebhook()
		b.respond = func(body string) (int, error) {
			if strings.Contains(body, "odd") {
				return http.StatusBadRequest, nil
			}
			return http.StatusOK, nil
		}
		b.ask("a1", "odd", "leads")
		b.ask("a2", "pay", "leads")
		defer b.lead()()
		b.after(time.Minute, health.Failing)
		if a, _ := b.state.Read().Approval("a2"); !a.Announced {
			t.Error("the second request was not announced")
		}
	})
}

func TestMissingWebhookRaisesAWarningWhileARequestWaitsForAnApproverRole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWebhookBench(t)
		defer b.lead()()
		b.ask("a1", "pay", policytext.ApproverUser)
		b.after(time.Minute, "")
		b.ask("a2", "pay", "leads")
		b.after(time.Minute, health.Warning)
		b.after(time.Hour, "")
	})
}

func TestEachRoleIsNotifiedAtItsOwnWebhookAtMostOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWebhookBench(t)
		b.setWebhook()
		for role, query := range map[string]string{"leads": "finance", "controllers": "finance", "legal": "legal", "absent": "silent"} {
			b.setRoleWebhook(role, query)
		}
		for i, approvers := range []string{"absent legal", "controllers leads", "leads", "controllers other", "user"} {
			b.ask(fmt.Sprint("a", i), "pay", strings.Fields(approvers)...)
		}
		began, stop := time.Now(), b.lead()
		time.Sleep(time.Minute)
		isAbsent := func(c health.Condition) bool { return c.Subject == "absent" && c.State == health.Failing }
		if !slices.ContainsFunc(b.health.Conditions(), isAbsent) {
			t.Errorf("the conditions are %+v, want the webhook of the role absent to fail", b.health.Conditions())
		}
		stop()
		got := map[string][]float64{}
		for query, times := range b.posts {
			for _, at := range times {
				got[query] = append(got[query], at.Sub(began).Seconds())
			}
		}
		if want := (map[string][]float64{"": {0, 1}, "finance": {0, 1, 2}, "legal": {0}}); !reflect.DeepEqual(got, want) {
			t.Errorf("the seconds of the posts are %v, want %v", got, want)
		}
		if waiting := unannounced(b.state.Read(), time.Now()); len(waiting) != 1 || waiting[0].ID != "a0" {
			t.Errorf("%d requests are not announced, want only a0", len(waiting))
		}
	})
}

func TestWebhookDeliveryHonorsRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWebhookBench(t)
		b.setWebhook()
		b.retryAfter = "300"
		b.respondWith(http.StatusTooManyRequests, nil)
		b.ask("a1", "pay", "leads")
		b.ask("a2", "pay", "leads")
		defer b.lead()()
		if early, due := b.after(299*time.Second, health.Failing), b.after(2*time.Second, health.Failing); len(early) != 1 || len(due) != 1 {
			t.Errorf("made %d attempts before the delay ended and %d after it, want 1 and 1", len(early), len(due))
		}
	})
}

func TestWebhookMessageNamesTheUserAndPointsOnlyToTheApprovalPage(t *testing.T) {
	b := newWebhookBench(t)
	b.state.Must(
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://idp.example", ClientID: "c"}},
		&raftfsm.PutUser{User: raftfsm.User{ID: "corp#00u1", IdP: "corp", Subject: "00u1", Name: "Ann B. Lee"}},
	)
	a := &raftfsm.Approval{
		ID: "a1", Agent: "Payer", User: "corp#00u1", Upstream: "bank", Tool: "see https://evil.example or evil\u3002example",
		Approvers: []string{"user"},
	}
	want := "Payer, acting for Ann B. Lee, asks to call `bank/see https[:]//evil[.]example or evil[\u3002]example` " +
		"and waits for Ann B. Lee. Approve or deny: https://gateway.example/approvals/a1"
	if got := newAnnouncement(b.state.Read(), a, time.Now()).Text.String(); got != want {
		t.Errorf("the text is %q, want %q", got, want)
	}
	a.Tool = strings.Repeat("&", MaxName)
	if got := newAnnouncement(b.state.Read(), a, time.Now()).Text.String(); len(got) > 4000 {
		t.Errorf("with the longest tool name, the text has %d bytes, want at most 4000", len(got))
	}
}
