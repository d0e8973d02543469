// Package events tells the cluster's eventWebhook of conditions that fail or recover, of tools that are new or changed, and of
// accounts that expire soon.
//
// There is no queue. In each round the leader compares the cluster with what the webhook has been told, which is raftfsm.Announced, and
// posts the difference. A failed post therefore needs no retry of its own, and a new leader continues where the last one stopped. Only if
// the leader changes between a post and its record is an event announced twice.
package events

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// Interval is the time between two rounds. A round posts at most one message.
	Interval = 30 * time.Second
	// maxPause limits the silence that a webhook can ask for with Retry-After.
	maxPause = 10 * time.Minute
)

// Store is the leader's replica.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	// CatchUp waits until the replica has every committed write. It fails without a quorum.
	CatchUp(context.Context) error
}

// Config holds the dependencies of Announce.
type Config struct {
	Store   Store
	Control keyrings.Named
	Survey  func(context.Context) Survey
	Network http.RoundTripper
	Health  *health.Registry
	// AccountExpiry returns the warning about an upstream's shared account that expires soon. Its message is posted as it is.
	AccountExpiry func(raftfsm.View, *raftfsm.Upstream, time.Time) (warning health.Condition, isDue bool)
	// FormerNames returns the restricted tools of which a tool may be the new name. If there are any, it waits for review.
	FormerNames func(*raftfsm.Tool, time.Time) []string
	// ConnectPage returns the address at which an upstream's account is connected.
	ConnectPage func(view raftfsm.View, upstream string) string
	// ConsolePath is the path of the console at the public URL, or "" if it is not served there.
	ConsolePath string
}

// Announce posts events until ctx ends. Only the leader runs it.
func Announce(ctx context.Context, cfg Config) {
	defer func() { cfg.condition().Remove() }()
	var a *announcer
	for ctx.Err() == nil {
		view := cfg.Store.Read()
		webhook := webhookIndex(view)
		if a == nil || a.told.WebhookIndex != webhook {
			a = newAnnouncer(cfg, view)
		}
		var err error
		if a != nil {
			err = a.runRound(ctx)
		}
		health.ReportJob(ctx, err)
		awaitRound(ctx, cfg.Store, webhook)
	}
}

func (cfg Config) condition() health.Check { return cfg.Health.Check(health.EventWebhook, "") }

// webhookIndex identifies the stored URL. It is 0 if there is none.
func webhookIndex(view raftfsm.View) uint64 {
	if stored, ok := view.Secret(raftfsm.EventWebhookSecret); ok {
		return stored.ModifyIndex
	}
	return 0
}

// awaitRound waits for Interval. It returns early if the URL changes, because an administrator is then waiting to see whether it works.
func awaitRound(ctx context.Context, store Store, webhook uint64) {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	for view := store.Read(); webhookIndex(view) == webhook; view = store.Read() {
		if view.WatchSettings().Wait(ctx) != nil {
			return
		}
	}
}

// announcer is one leader's state of the delivery to one URL.
type announcer struct {
	Config
	endpoint  chat.Endpoint
	notBefore time.Time
	// told is ahead of the stored record while that cannot be written, so that this leader does not repeat itself.
	told    raftfsm.Announced
	streaks streaks
	// greeting is due until a post succeeds. It tests a new or failing webhook even while there is nothing else to say.
	greeting eventType
}

// newAnnouncer resets the webhook's condition. It returns nil if there is no usable URL.
func newAnnouncer(cfg Config, view raftfsm.View) *announcer {
	if s, ok := view.Settings(); !ok || s.EventWebhookGeneration == 0 {
		cfg.condition().Remove()
		return nil
	}
	const remedy = "Set spec.eventWebhook of the Cluster again."
	stored, ok := view.Secret(raftfsm.EventWebhookSecret)
	if !ok {
		cfg.condition().Fail("the URL of the webhook for events was lost in a restore", remedy)
		return nil
	}
	address, err := cfg.Control.Open(stored.Sealed, keyrings.SecretBinding(stored.ID, stored.Generation))
	if err != nil {
		cfg.condition().Fail("the URL of the webhook for events cannot be decrypted", remedy)
		return nil
	}
	cfg.condition().Unknown("this leader has not posted to the webhook for events yet", "Wait for the next event.")
	a := &announcer{
		Config: cfg, endpoint: chat.Endpoint{Address: address, Network: cfg.Network},
		told: raftfsm.Announced{
			WebhookIndex: stored.ModifyIndex, Failing: map[string][]string{}, Tools: map[string]raftfsm.ToolsAnnounced{},
			Expiring: map[string]int64{}, ExpiringClients: map[string][]int64{},
		},
	}
	if earlier, ok := view.Announced(); ok {
		maps.Copy(a.told.Failing, earlier.Failing)
		maps.Copy(a.told.Tools, earlier.Tools)
		maps.Copy(a.told.Expiring, earlier.Expiring)
		maps.Copy(a.told.ExpiringClients, earlier.ExpiringClients)
	} else {
		a.greeting = webhookConnected
	}
	return a
}

// runRound reports a failure of the webhook as its condition, and returns only the cluster's own failures.
func (a *announcer) runRound(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	survey := a.Survey(ctx)
	if err := a.Store.CatchUp(ctx); err != nil { // a leader that is cut off would announce that all other nodes are down
		return fmt.Errorf("reach a quorum before announcing events: %w", err)
	}
	view := a.Store.Read()
	if webhookIndex(view) != a.told.WebhookIndex {
		return nil
	}
	now := time.Now()
	survey.addFailingNodes(a.told.Failing)
	forgetDeletedUpstreams(view, a.told.Tools)
	forgetEndedAccounts(view, a.told.Expiring)
	expiries := view.ClientExpiries(now)
	a.told.ExpiringClients = stillExpiring(a.told.ExpiringClients, expiries)
	conditions := a.streaks.confirm(survey.changesSince(a.told.Failing))
	m := compose(a.greeting, conditions, a.toolEvents(view, now), footer(view, a.ConsolePath))
	if len(m.Events) == 0 { // news of accounts is not urgent, so it waits for a quiet round
		m = a.composeAccountNews(view, now)
	}
	if len(m.Events) == 0 {
		m = a.composeClientNews(view, expiries)
	}
	told := raftfsm.ToolsAnnounced{Index: view.Index(), Time: now.UnixMilli()}
	if len(m.Events) > 0 && !now.Before(a.notBefore) && a.post(ctx, m) {
		a.noteTold(view, slices.Concat(m.Events, m.counted), told)
	}
	return a.save(ctx)
}

func (a *announcer) post(ctx context.Context, m message) (isAccepted bool) {
	retryAfter, err := a.endpoint.Post(ctx, chat.Message{Text: m.text, Details: m})
	a.notBefore = time.Now().Add(min(retryAfter, maxPause))
	if err != nil {
		if a.greeting == "" {
			a.greeting = webhookResumed
		}
		a.condition().Fail("events are not announced: "+err.Error(), "Check spec.eventWebhook of the Cluster, and that the leader can reach it.")
		return false
	}
	a.greeting = ""
	a.condition().OK()
	return true
}

func (a *announcer) noteTold(view raftfsm.View, events []event, at raftfsm.ToolsAnnounced) {
	for _, e := range events {
		delete(a.streaks, e.Condition)
		switch e.Type {
		case conditionFailing:
			a.told.Failing[e.Condition] = e.nodes
		case conditionRecovered, conditionWarning, conditionUnknown, conditionCleared:
			delete(a.told.Failing, e.Condition)
		case toolsChanged:
			noteToolsTold(a.told.Tools, e.Upstream, at)
		case accountExpiring:
			account, _ := view.SharedAccount(e.Upstream)
			a.told.Expiring[e.Upstream] = account.ConsentTime
		case accountReconnected:
			delete(a.told.Expiring, e.Upstream)
		case clientExpiring:
			a.told.ExpiringClients[e.Upstream] = append(a.told.ExpiringClients[e.Upstream], e.clientEnd)
		}
	}
}

// save stores what the webhook has been told, if that has changed.
func (a *announcer) save(ctx context.Context) error {
	stored, ok := a.Store.Read().Announced()
	isStored := ok && maps.EqualFunc(stored.Failing, a.told.Failing, slices.Equal) && maps.Equal(stored.Tools, a.told.Tools) &&
		maps.Equal(stored.Expiring, a.told.Expiring) && maps.EqualFunc(stored.ExpiringClients, a.told.ExpiringClients, slices.Equal)
	if isStored || a.greeting == webhookConnected {
		return nil
	}
	_, err := a.Store.Apply(ctx, &raftfsm.PutAnnounced{Announced: a.told})
	if err != nil && !errors.Is(err, raftfsm.ErrConflict) { // after a conflict, the next round has a new URL
		return fmt.Errorf("record the announced events: %w", err)
	}
	return nil
}
