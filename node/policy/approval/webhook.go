package approval

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	announceInterval  = chat.MinInterval
	maxWebhookBackoff = time.Minute
)

// announcer is the leader's state of the delivery. The replicated state knows which requests were announced, so a new leader continues.
type announcer struct {
	service *Service
	network http.RoundTripper
	health  *health.Registry

	webhooks map[string]webhook // by role, and the Cluster's under ""
	results  chan delivery
	posting  task.Background
}

// webhook is the setting of a role or of the Cluster. endpoint is nil if the URL is lost.
type webhook struct {
	version  uint64 // the ModifyIndex of the URL
	endpoint *endpoint
}

// endpoint is one URL, which several webhooks may share. Each endpoint is served by itself, so that a slow one delays no other.
type endpoint struct {
	chat.Endpoint
	isBusy, hasAccepted bool
	failure             error // of the last post, unless only its message was rejected
	backoff             retry.Backoff
	notBefore           time.Time
	posted              map[string]delivery // by request, if it was accepted or rejected
}

// delivery is the result of one post.
type delivery struct {
	to         *endpoint
	id         string
	at         time.Time
	retryAfter time.Duration
	err        error
}

// Announce posts each pending request to the webhooks of its approvers until ctx ends. Only the leader runs it. If a leader dies between a
// post and its record, the request is announced twice.
func Announce(ctx context.Context, s *Service, network http.RoundTripper, conditions *health.Registry) {
	w := &announcer{service: s, network: network, health: conditions, results: make(chan delivery)}
	defer w.posting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the posts after a panic too
	for {
		health.ReportJob(ctx, w.announceAll(ctx))
		select {
		case d := <-w.results:
			d.to.note(d)
		case <-time.After(retry.UntilBeat(announceInterval)):
		case <-ctx.Done():
			for role := range w.webhooks {
				w.condition(role).Remove()
			}
			w.condition("").Remove()
			return
		}
	}
}

func (w *announcer) condition(role string) health.Check {
	return w.health.Check(health.ApprovalWebhook, role)
}

// announceAll begins the posts that are due. It reports the webhooks' failures as conditions, and returns only failures to record a
// delivery.
func (w *announcer) announceAll(ctx context.Context) (err error) {
	view := w.service.cfg.Store.Read()
	now := time.Now()
	w.loadWebhooks(view)
	waiting := unannounced(view, now)
	isRoleUntold := false
	for _, a := range waiting {
		isAnnounced := true
		for _, approver := range Awaited(a) {
			hook, exists := w.webhooks[approver]
			if !exists || approver == policytext.ApproverUser {
				hook, exists = w.webhooks[""]
			}
			// A confirmation needs no webhook, because the agent gives its user the link.
			isRoleUntold = isRoleUntold || (!exists && approver != policytext.ApproverUser)
			isAnnounced = hook.endpoint != nil && w.offer(ctx, hook.endpoint, view, a) && isAnnounced
		}
		if isAnnounced && err == nil {
			err = w.service.MarkAnnounced(ctx, a.ID)
		}
	}
	w.report(waiting, isRoleUntold)
	return err
}

// loadWebhooks follows changes of the roles and the Cluster.
func (w *announcer) loadWebhooks(view raftfsm.View) {
	previous := w.webhooks
	w.webhooks = map[string]webhook{}
	load := func(role, secretID string) {
		stored, ok := view.Secret(secretID)
		if known := previous[role]; ok && known.version == stored.ModifyIndex && known.endpoint != nil {
			w.webhooks[role] = known
		} else {
			w.webhooks[role] = webhook{}
			if ok {
				w.webhooks[role] = webhook{stored.ModifyIndex, w.endpointOf(stored, previous)}
			}
		}
	}
	if s, ok := view.Settings(); ok && s.WebhookGeneration != 0 {
		load("", raftfsm.ApprovalWebhookSecret)
	}
	for r := range view.Roles() {
		if r.WebhookGeneration != 0 {
			load(r.Name, raftfsm.RoleWebhookSecret(r.Name))
		}
	}
	for role := range previous {
		if _, exists := w.webhooks[role]; !exists {
			w.condition(role).Remove()
		}
	}
}

// endpointOf returns the endpoint of a stored URL, or nil if that cannot be decrypted.
func (w *announcer) endpointOf(stored *raftfsm.Secret, previous map[string]webhook) *endpoint {
	address, err := w.service.cfg.Control.Open(stored.Sealed, keyrings.SecretBinding(stored.ID, stored.Generation))
	if err != nil {
		return nil
	}
	for _, known := range []map[string]webhook{w.webhooks, previous} {
		for _, hook := range known {
			if hook.endpoint != nil && hook.endpoint.Address.Equal(address) {
				return hook.endpoint
			}
		}
	}
	return &endpoint{
		Endpoint: chat.Endpoint{Address: address, Network: w.network},
		backoff:  retry.Backoff{Min: announceInterval, Max: maxWebhookBackoff}, posted: map[string]delivery{},
	}
}

// offer reports whether an endpoint has accepted a request. If not, it begins a post, provided that one is due.
func (w *announcer) offer(ctx context.Context, to *endpoint, view raftfsm.View, a *raftfsm.Approval) (isAccepted bool) {
	now := time.Now()
	last, wasPosted := to.posted[a.ID]
	if wasPosted && last.err == nil {
		return true
	}
	if to.isBusy || now.Before(to.notBefore) || (wasPosted && now.Sub(last.at) < maxWebhookBackoff) {
		return false
	}
	to.isBusy = true
	message := newAnnouncement(view, a, now)
	w.posting.Go(func() {
		retryAfter, err := task.Get(func() (time.Duration, error) { return to.Post(ctx, message) })
		select {
		case w.results <- delivery{to, a.ID, time.Now(), retryAfter, err}:
		case <-ctx.Done():
		}
	})
	return false
}

func (e *endpoint) note(d delivery) {
	pause := max(announceInterval, min(d.retryAfter, DecideWithin))
	if d.err == nil || errors.Is(d.err, chat.ErrRejected) {
		e.posted[d.id] = d
		e.failure = nil
		e.hasAccepted = e.hasAccepted || d.err == nil
		e.backoff.Reset()
	} else {
		e.failure = d.err
		pause = max(pause, e.backoff.Next())
	}
	e.isBusy = false
	e.notBefore = d.at.Add(pause)
}

// unannounced returns the pending requests that a webhook has yet to accept, oldest first.
func unannounced(view raftfsm.View, now time.Time) (list []*raftfsm.Approval) {
	for a := range view.LiveApprovals() {
		if !a.Announced && StatusOf(view, a, now) == Pending {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b *raftfsm.Approval) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	return list
}

// report sets the conditions, and forgets the posts about requests that no longer wait.
func (w *announcer) report(waiting []*raftfsm.Approval, isRoleUntold bool) {
	if _, hasShared := w.webhooks[""]; isRoleUntold {
		w.condition("").Warn("a call waits for approval, and no webhook tells the approvers",
			"Set spec.approvalWebhook of the Role or the Cluster, or send them the link from `sallyport approval list`.")
	} else if !hasShared {
		w.condition("").Remove()
	}
	for role, hook := range w.webhooks {
		owner := "the Cluster"
		e := hook.endpoint
		condition := w.condition(role)
		if role != "" {
			owner = "the Role " + role
		}
		if e == nil {
			condition.Fail("the URL of the webhook for approvals was lost in a restore, or cannot be decrypted",
				"Apply "+owner+" with spec.approvalWebhook again.")
			continue
		}
		failure := e.failure
		for id, d := range e.posted {
			if slices.ContainsFunc(waiting, func(a *raftfsm.Approval) bool { return a.ID == id }) {
				failure = cmp.Or(failure, d.err)
			} else {
				delete(e.posted, id)
			}
		}
		switch {
		case failure != nil:
			condition.Fail("approvers are not told of new requests: "+failure.Error(),
				"Check spec.approvalWebhook of "+owner+", and that the leader can reach it. `sallyport approval list` shows what waits.")
		case e.hasAccepted:
			condition.OK()
		default:
			condition.Unknown("the webhook for approvals has not accepted a post from this leader yet", "Make a call that needs approval.")
		}
	}
}
