package issuer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Part is an aspect of an identity provider that can fail by itself. It ends the subject of a health condition.
type Part string

// The parts of an identity provider.
const (
	PartKeys          Part = "keys"
	PartEventKeys     Part = "event-keys"
	PartSignIn        Part = "sign-in"       // the metadata for signing in
	PartClient        Part = "client"        // the token endpoint and the client secret
	PartIntrospection Part = "introspection" // the introspection endpoint and the client secret
)

// Invented is sent instead of a code or token in order to check that a provider accepts the gateway's client.
const Invented = "sallyport-health-check"

const recheckInterval = 30 * time.Second

// Health holds the result of this node's last request to each part of each identity provider. A nil Health discards all reports.
type Health struct {
	state     func() raftfsm.View
	permitUse func(ctx context.Context, upstream, credential string) error

	mu      sync.Mutex // protects results
	results map[partKey]partResult
}

type partKey struct {
	provider string
	part     Part
}

type partResult struct {
	index   uint64 // the version of the provider's configuration (its ModifyIndex)
	err     error
	recheck func(context.Context)
}

// NewHealth returns a Health. permitUse is called before a recheck sends a client secret, and must write the audit record.
func NewHealth(state func() raftfsm.View, permitUse func(ctx context.Context, upstream, credential string) error) *Health {
	return &Health{state: state, permitUse: permitUse, results: map[partKey]partResult{}}
}

// Report records the result of a request. While err is not nil, recheck is called periodically. It must repeat the request without any
// user's token, and call Report again.
func (h *Health) Report(p *raftfsm.IdentityProvider, part Part, err error, recheck func(context.Context)) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if key := (partKey{p.Name, part}); p.ModifyIndex >= h.results[key].index {
		h.results[key] = partResult{p.ModifyIndex, err, recheck}
	}
}

// ClientFailure returns the error of a request with the gateway's client credentials, or nil if the provider refused only the code or
// token in it. Anyone can cause such a refusal.
func ClientFailure(err error) error {
	refusal, ok := errors.AsType[*oauthmeta.StatusError](err)
	if !ok || refusal.Status == http.StatusUnauthorized || refusal.Status >= http.StatusInternalServerError {
		return err
	}
	if slices.Contains([]string{"", "invalid_client", "unauthorized_client"}, refusal.Reason.Code) {
		return err
	}
	return nil
}

// current returns the results, without those of providers that were changed or deleted since.
func (h *Health) current() (raftfsm.View, map[partKey]partResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.state()
	maps.DeleteFunc(h.results, func(key partKey, r partResult) bool {
		p, ok := view.IdentityProvider(key.provider)
		return !ok || p.ModifyIndex != r.index
	})
	return view, maps.Clone(h.results)
}

// Conditions is a source for health.Registry.Watch.
func (h *Health) Conditions() (all []health.Condition) {
	view, results := h.current()
	add := func(key partKey, state health.State, message, remedy string) {
		subject := key.provider + "/" + string(key.part)
		all = append(all, health.Condition{Kind: health.IdentityProvider, Subject: subject, State: state, Message: message, Remedy: remedy})
	}
	for key, r := range results {
		switch {
		case r.err == nil:
			add(key, health.OK, "", "")
		case key.part.sendsSecret():
			add(key, health.Failing, fmt.Sprintf("identity provider %s does not serve the gateway's client: %v", key.provider, r.err),
				"Check that the provider is up, and that spec.clientID and spec.clientSecret are right and have not expired.")
		default:
			add(key, health.Failing, r.err.Error(), "Check that the provider is up, its spec.issuer and spec.caCert, and this node's network.")
		}
	}
	for p := range view.IdentityProviders() {
		if key := (partKey{p.Name, PartKeys}); results[key].index == 0 {
			add(key, health.Unknown, "the node has not fetched the provider's keys yet", "Wait for ten seconds.")
		}
		if key := (partKey{p.Name, PartClient}); results[key].index == 0 && p.SecretGeneration != 0 {
			add(key, health.Unknown, "no sign-in has needed the client secret yet", "Sign in at /login to test the secret.")
		}
	}
	return all
}

func (p Part) sendsSecret() bool { return p == PartClient || p == PartIntrospection }

// Run calls Recheck periodically until ctx ends.
func (h *Health) Run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, recheckInterval) {
		h.Recheck(ctx)
	}
}

// Recheck repeats the requests that have failed, so that their conditions clear without traffic.
func (h *Health) Recheck(ctx context.Context) {
	_, results := h.current()
	var checks task.WaitGroup
	for key, r := range results {
		upstream := raftfsm.IdentityUpstream(key.provider)
		credential := raftfsm.CredentialID(upstream, raftfsm.SubjectGateway)
		if r.err != nil && (!key.part.sendsSecret() || h.permitUse(ctx, upstream, credential) == nil) {
			checks.Go(func() { r.recheck(ctx) })
		}
	}
	checks.Wait()
}
