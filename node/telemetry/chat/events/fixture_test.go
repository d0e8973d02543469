package events

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	connected = "Sallyport now posts its events here."
	crmFails  = "Failing: `upstream/crm` on 1 node (`a`)"
)

// bench is a leader and a fake chat service, in virtual time. The leader's task uses the fields only while the test is in bench.run.
type bench struct {
	*statetest.State
	t      *testing.T
	health *health.Registry
	stop   func()
	turn   sync.Mutex // held by the test outside run, and by the fakes

	survey                 Survey
	isCutOff, isUnwritable bool
	respond                func(w http.ResponseWriter, body string)
	accepted               []string // the bodies since the last call of bench.read
}

// onBench runs a test once the webhook has been greeted. The upstream crm had its tool "old" before that.
func onBench(t *testing.T, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{State: statetest.New(t, ""), t: t, health: health.New(slog.New(slog.DiscardHandler)), stop: func() {}}
		b.turn.Lock()
		defer b.turn.Unlock()
		b.list("crm", "v1", "old")
		b.elect()
		b.setWebhook()
		b.wantAfter(0, connected)
		test(b)
	})
}

// run lets the leader work for some rounds.
func (b *bench) run(rounds int) {
	b.turn.Unlock()
	defer b.turn.Lock()
	time.Sleep(time.Duration(rounds) * Interval)
	synctest.Wait()
}

// elect replaces the leader. The new one runs its first round at once.
func (b *bench) elect() {
	b.stop()
	b.run(0)
	ctx, cancel := context.WithCancel(b.t.Context())
	b.stop = cancel
	go Announce(ctx, Config{
		Store: b, Control: b.Control, Survey: b.takeSurvey, Network: b, Health: b.health,
		AccountExpiry: credential.SharedAccountExpiry, ConnectPage: credential.ConnectPage,
		ConsolePath: "/console/", FormerNames: policy.New(b).FormerNames,
	})
	b.run(0)
}

func (b *bench) takeSurvey(context.Context) Survey {
	b.turn.Lock()
	defer b.turn.Unlock()
	return b.survey
}

func (b *bench) CatchUp(context.Context) error {
	if b.isCutOff {
		return errors.New("no quorum")
	}
	return nil
}

func (b *bench) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if b.isUnwritable {
		return raftfsm.Result{}, errors.New("the disk is full")
	}
	return b.State.Apply(ctx, c)
}

func (b *bench) RoundTrip(r *http.Request) (*http.Response, error) {
	b.turn.Lock()
	defer b.turn.Unlock()
	body, _ := io.ReadAll(r.Body)
	w := httptest.NewRecorder()
	if b.respond != nil {
		b.respond(w, string(body))
	}
	if w.Code == http.StatusOK {
		b.accepted = append(b.accepted, string(body))
	}
	return w.Result(), nil
}

func (b *bench) setWebhook() {
	old, _ := b.Read().Settings()
	next := raftfsm.Settings{Name: old.Name, PublicURL: "https://gateway.example", EventWebhookGeneration: old.EventWebhookGeneration + 1}
	binding := keyrings.SecretBinding(raftfsm.EventWebhookSecret, next.EventWebhookGeneration)
	sealed, err := b.Control.Seal(crypto.SecretString("https://canary.example/canary"), binding)
	if err != nil {
		b.t.Fatal(err)
	}
	b.Must(&raftfsm.PutSettings{Settings: next, EventWebhook: sealed})
}

// list records one version of some tools of an upstream, which it creates if necessary.
func (b *bench) list(upstream, version string, names ...string) {
	b.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: upstream, URL: "https://mcp.example", Grant: raftfsm.GrantNone}})
	put := &raftfsm.PutTools{Upstream: upstream}
	for _, name := range names {
		put.Tools = append(put.Tools, raftfsm.Tool{Name: name, Digest: []byte(version), Description: "canary"})
	}
	b.Must(put)
}

// report sets the state of upstream/crm on the nodes a, b and so on, with one letter for each: Failing, Warning, Ok, Unknown, Silent, or
// a hyphen if the node lacks the condition.
func (b *bench) report(letters string) {
	states := map[rune]health.State{'F': health.Failing, 'W': health.Warning, 'O': health.OK, 'U': health.Unknown}
	b.survey = Survey{}
	for i, letter := range letters {
		b.survey[string(rune('a'+i))] = Report{States: map[string]health.State{"upstream/crm": states[letter]}, IsSilent: letter == 'S'}
	}
}

// read returns the texts of the new messages without their footers, and checks what must hold for every message.
func (b *bench) read() string {
	b.t.Helper()
	var texts []string
	for _, body := range b.accepted {
		var m struct{ Text string }
		err := json.Unmarshal([]byte(body), &m)
		text, hasLink := strings.CutSuffix(m.Text, "\nDetails: https://gateway.example/console/")
		if err != nil || !hasLink || len(m.Text) > 2000 || len(body) > 14_000 || strings.Contains(body, "canary") {
			b.t.Fatalf("got %s (%v), want a short message with a link, and without secrets or descriptions", body, err)
		}
		texts = append(texts, text)
	}
	b.accepted = nil
	return strings.Join(texts, "|")
}

func (b *bench) wantAfter(rounds int, want string) {
	b.t.Helper()
	b.run(rounds)
	if got := b.read(); got != want {
		b.t.Fatalf("after %d rounds, the channel shows %q, want %q", rounds, got, want)
	}
}

func (b *bench) wantCondition(state health.State, says string) {
	b.t.Helper()
	var got health.Condition
	if all := b.health.Conditions(); len(all) > 0 {
		got = all[0]
	}
	if got.State != state || !strings.Contains(got.Message, says) || strings.Contains(got.Message, "canary") {
		b.t.Fatalf("the webhook's condition is %+v, want %q with %q and without the URL", got, state, says)
	}
}
