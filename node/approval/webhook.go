package approval

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// announceInterval is also the least time between two posts to one URL, because Slack accepts one message a second.
	announceInterval  = time.Second
	maxWebhookBackoff = time.Minute
	webhookTimeout    = 10 * time.Second
)

// errRejected means that the webhook refuses one message, and may accept others.
var errRejected = errors.New("the webhook has rejected the message")

// errUnknownMembers means that the webhook accepts only the members that it knows, as Google Chat does. It is then sent only the text.
var errUnknownMembers = fmt.Errorf("%w, which has members that it does not know", errRejected)

// announcer is the leader's state of the delivery. The replicated state knows which requests were announced, so a new leader continues.
type announcer struct {
	service *Service
	network http.RoundTripper // a transport and not a client, so that redirects are never followed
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
	address             crypto.Secret
	isBusy, hasAccepted bool
	wantsOnlyText       bool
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
		case <-time.After(announceInterval):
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
			if !exists || approver == policy.ApproverUser {
				hook, exists = w.webhooks[""]
			}
			// A confirmation needs no webhook, because the agent gives its user the link.
			isRoleUntold = isRoleUntold || (!exists && approver != policy.ApproverUser)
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
			if hook.endpoint != nil && hook.endpoint.address.Equal(address) {
				return hook.endpoint
			}
		}
	}
	return &endpoint{address: address, backoff: retry.Backoff{Min: announceInterval, Max: maxWebhookBackoff}, posted: map[string]delivery{}}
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
	if to.wantsOnlyText {
		message = announcement{Text: message.Text}
	}
	w.posting.Go(func() {
		retryAfter, err := task.Get(func() (time.Duration, error) { return w.post(ctx, to.address, message) })
		select {
		case w.results <- delivery{to, a.ID, time.Now(), retryAfter, err}:
		case <-ctx.Done():
		}
	})
	return false
}

func (e *endpoint) note(d delivery) {
	pause := max(announceInterval, d.retryAfter)
	if errors.Is(d.err, errUnknownMembers) && !e.wantsOnlyText {
		e.wantsOnlyText = true
	} else if d.err == nil || errors.Is(d.err, errRejected) {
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

// post sends one message. Its errors contain no part of the URL, which is a secret.
func (w *announcer) post(ctx context.Context, address crypto.Secret, message announcement) (retryAfter time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	body, _ := json.Marshal(message) // cannot fail
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address.ExposeString(), bytes.NewReader(body))
	if err != nil {
		return 0, errors.New("the URL of the webhook is not valid")
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := w.network.RoundTrip(r)
	if err != nil {
		return 0, errors.New("post to the webhook: " + withoutHost(err.Error(), r.URL))
	}
	defer resp.Body.Close()
	switch status := resp.StatusCode; {
	case status == http.StatusBadRequest && namesUnknownMember(resp.Body):
		err = errUnknownMembers
	case status == http.StatusBadRequest, status == http.StatusRequestEntityTooLarge, status == http.StatusUnprocessableEntity:
		err = fmt.Errorf("%w with status %d", errRejected, status)
	case status/100 != 2:
		err = fmt.Errorf("the webhook has responded with status %d", status)
	}
	retryAfter, _ = retry.After(resp.Header, time.Now())
	return min(retryAfter, DecideWithin), err
}

// namesUnknownMember reports whether a body has the error with which Google's APIs refuse a member: `Invalid JSON payload received. Unknown
// name "type" at 'message': Cannot find field.` No part of the body may be kept, because it could quote the URL.
func namesUnknownMember(body io.Reader) bool {
	const maxError = 4 << 10
	text, _ := io.ReadAll(io.LimitReader(body, maxError)) // judge by what has arrived
	return bytes.Contains(text, []byte("Unknown name"))
}

// withoutHost masks the host in a transport's error. Some services put the secret of a webhook into its host name.
func withoutHost(text string, u *url.URL) string {
	return strings.ReplaceAll(text, u.Hostname(), "HOST")
}
