package credential

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// withQuery adds the sealed query of an upstream's URL to a credential.
func (m *Manager) withQuery(c Credential, u *raftfsm.Upstream) (Credential, error) {
	own, err := m.queryOf(u)
	if err != nil {
		return Credential{}, err
	}
	if c.ID == "" {
		c.ID, c.Generation = own.ID, own.Generation
	}
	c.URL = own.URL
	return c, nil
}

// queryOf unseals the query of an upstream's URL.
func (m *Manager) queryOf(u *raftfsm.Upstream) (Credential, error) {
	view := m.store.Read()
	id := raftfsm.CredentialID(u.Name, raftfsm.SubjectURL)
	c, ok := m.recent.Find(view, id, raftfsm.View.Credential)
	if !ok || !m.usable(c) || view.Revoked(raftfsm.RevokeCredential, id, raftfsm.Now) {
		return Credential{}, needsOperatorError{errUnusable(u.Name, "the values in its URL were revoked: set a new spec.url")}
	}
	own, err := m.open(c)
	own.URL, own.Query = own.Query, crypto.Secret{}
	return own, err
}

// withoutToken is a transport.Authorizer that adds the sealed query of the upstream's URL and its fixed headers, but no token.
type withoutToken struct {
	*Manager
	ctx      context.Context
	upstream *raftfsm.Upstream
}

// Authorize implements transport.Authorizer.
func (w withoutToken) Authorize() (transport.Authorization, error) {
	u := w.upstream
	origin := originSecrets{w.Manager}
	c, err := w.query()
	if err == nil {
		c, err = origin.addTo(c, u)
	}
	if err != nil {
		return transport.Authorization{}, err
	}
	headers, _ := OriginCredentialIDs(u)
	return c.Authorization(), origin.recordUse(w.ctx, u, headers)
}

// query unseals the query of the upstream's URL, if it has one, and audits its use.
func (w withoutToken) query() (Credential, error) {
	if w.upstream.Query == "" {
		return Credential{}, nil
	}
	c, err := w.queryOf(w.upstream)
	if err != nil {
		return Credential{}, err
	}
	return c, w.mayUse(w.ctx, w.upstream.Name, c.ID)
}

// protectedResource fetches an upstream's protected resource metadata. The upstream may echo its URL as the resource, which is later sent
// to authorization servers, so the secret query is removed from it.
func (m *Manager) protectedResource(
	ctx context.Context, o *authServerClient, u *raftfsm.Upstream, challenge oauthmeta.Challenge,
) (found discovery.ResourceMetadata, err error) {
	if err := m.pool.regions.CheckDial(u); err != nil {
		return found, err
	}
	if u.Query == "" {
		return o.ProtectedResource(ctx, u.URL, challenge)
	}
	own, err := withoutToken{m, ctx, u}.query()
	if err != nil {
		return found, err
	}
	found, err = o.ProtectedResource(ctx, u.URL+"?"+own.URL.ExposeString(), challenge)
	found.Resource, _, _ = strings.Cut(found.Resource, "?")
	return found, err
}

// sealEvery is how often the leader looks for unsealed queries, which appear after an upgrade or the restore of an old backup.
const sealEvery = 5 * time.Second

// SealQueries encrypts the query strings of upstream URLs that older versions (before Raft command level 5) stored in clear.
// Only the leader runs it.
func (m *Manager) SealQueries(ctx context.Context) {
	for {
		health.ReportJob(ctx, m.sealQueries(ctx))
		if retry.Sleep(ctx, retry.UntilBeat(sealEvery)) != nil {
			return
		}
	}
}

func (m *Manager) sealQueries(ctx context.Context) error {
	view := m.store.Read()
	var failed []error
	for u := range view.Upstreams() {
		if address, query, _ := strings.Cut(u.URL, "?"); query != "" {
			failed = append(failed, m.sealQuery(ctx, u, address, query))
		}
	}
	return errors.Join(failed...)
}

func (m *Manager) sealQuery(ctx context.Context, u *raftfsm.Upstream, address, query string) error {
	c, err := credentialparts.Seal(m.keys, m.store.Read(), u, raftfsm.SubjectURL, credentialparts.Values{Query: query})
	if err != nil {
		return fmt.Errorf("server %s: %w", u.Name, err)
	}
	_, err = m.store.Apply(ctx, &raftfsm.SealQuery{
		Time: m.now().UnixMilli(), Upstream: u.Name, Index: u.ModifyIndex, URL: address, Query: raftfsm.HideQuery(query), Credential: *c,
	})
	if errors.Is(err, raftfsm.ErrConflict) {
		return nil // the upstream changed meanwhile: the next pass tries again
	}
	if err != nil {
		return fmt.Errorf("server %s: %w", u.Name, err)
	}
	m.log.Warn("sealed the query of a URL: replace its keys, because old Raft logs and backups contain them in clear", "upstream", u.Name)
	return nil
}
