package credential

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	recheckInterval = 30 * time.Second // for failing credentials
	maxRechecks     = 8                // at a time
)

// ListTools lists an upstream's tools with its shared credential, like any call: with a permit and an audit record.
type ListTools func(ctx context.Context, upstream string)

// RunRechecks calls RecheckCredentials periodically until ctx ends.
func (h *Health) RunRechecks(ctx context.Context, list ListTools) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, recheckInterval) {
		h.RecheckCredentials(ctx, list)
	}
}

// RecheckCredentials repeats the requests whose failure is recorded for an upstream, so that the record is cleared without a call.
func (h *Health) RecheckCredentials(ctx context.Context, list ListTools) {
	m := h.m
	var checks task.ErrGroup
	checks.SetLimit(maxRechecks)
	// The checks wait for failing servers, and a View would keep all tokens in memory that are replaced meanwhile.
	for _, u := range slices.Collect(m.store.Read().Upstreams()) {
		c := m.sharedCredential(u)
		_, stopped := m.store.Read().Stopped(u.Name)
		if _, isFailing := m.exchanges.streakOf(u); isFailing && !stopped {
			checks.Go(func() error {
				m.exchanges.recheck(u, m.now(), func() bool { return h.tokenEndpointHasRecovered(ctx, u, raftfsm.FailureAnswer) })
				return nil
			})
		}
		hasFailed := c != nil && c.FailureReason != ""
		if !hasFailed || c.State == raftfsm.CredentialRevoked || stopped || u.SecretWithdrawn() {
			continue
		}
		checks.Go(func() error {
			switch {
			case c.FailureReason == raftfsm.FailureRejected:
				// The leader may be in a region that cannot use the upstream, so the nodes that met the rejection check too.
				if (m.leader.Leads() && mayUse(m.store.Read(), m.refresh.Node, c.ID)) || m.failures.hasRejections(u) {
					list(ctx, u.Name)
				}
			case !m.leader.Leads():
			case u.Source() == raftfsm.SourceServiceToken:
				_ = m.obtain(ctx, u, c.ID, c.Generation) // obtain records the result
			case h.tokenEndpointHasRecovered(ctx, u, c.FailureReason):
				m.reportRecovery(u, false)
			}
			return nil
		})
	}
	_ = checks.Wait() // the goroutines return no errors
}

// tokenEndpointHasRecovered checks the token endpoint of an upstream with per-user credentials, without using any user's token. It cannot
// check scopes, nor the two servers of id_jag.
func (h *Health) tokenEndpointHasRecovered(ctx context.Context, u *raftfsm.Upstream, reason raftfsm.FailureReason) bool {
	if reason == raftfsm.FailureScope || reason == raftfsm.FailureRefused || u.Grant == raftfsm.GrantIDJAG {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	m, view := h.m, h.m.store.Read()
	if refreshesContradictProbes(view, u, m.now()) {
		return false
	}
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return false
	}
	target := tokenTarget{}
	clientID := u.ClientID
	for c := range view.CredentialsAt(u.Name) {
		if c.TokenURL != "" {
			target = tokenTarget{issuer: c.Issuer, url: c.TokenURL}
			clientID = c.ClientID
		}
	}
	if target.url == "" {
		if target, err = m.tokenEndpoint(ctx, o, u); err != nil {
			return false
		}
	}
	profile := profileOf(u, target.issuer, target.url)
	if reason != raftfsm.FailureClient {
		return o.tokens.Probe(ctx, profile, target.url) == nil
	}
	// A server that accepts the client refuses the invented token for another reason.
	req := tokenclient.Refresh(profile, target.url, crypto.SecretString(inventedGrant))
	req.Auth, err = m.clientAuth(view, u, target.issuer, clientID)
	if err != nil {
		return false
	}
	req.BeforeFirstByte = func() error { return m.mayUse(ctx, u.Name, raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway)) }
	_, err = o.ask(ctx, target.issuer, req)
	refusal, ok := errors.AsType[*tokenclient.Error](err)
	return ok && isPermanent(refusal) && reasonOf(err) != raftfsm.FailureClient
}
