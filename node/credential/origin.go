package credential

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// originSecrets unseals an upstream's fixed headers and the key of its client certificate. They accompany every request to the origin of
// the upstream's URL, including discovery and token requests, and no request to another origin.
type originSecrets struct{ m *Manager }

// needsOriginAccess reports whether requests to the origin of an upstream carry anything besides the credential from its grant.
func needsOriginAccess(u *raftfsm.Upstream) bool {
	return u.HasOriginSecrets() || len(u.PlainHeaders) > 0
}

// OriginCredentialIDs returns the ids of the credentials that hold an upstream's fixed headers and client key, or "" for those it lacks.
func OriginCredentialIDs(u *raftfsm.Upstream) (headers, key string) {
	if len(u.FixedHeaders) > 0 {
		headers = raftfsm.CredentialID(u.Name, raftfsm.SubjectHeaders)
	}
	if len(u.ClientCert) > 0 {
		key = raftfsm.CredentialID(u.Name, raftfsm.SubjectTLS)
	}
	return headers, key
}

// find returns one of the two credentials, with the upstream's current record. u may be outdated, so find refuses if the stored secret is
// now meant for another server.
func (o originSecrets) find(u *raftfsm.Upstream, id string) (*raftfsm.Credential, *raftfsm.Upstream, error) {
	view := o.m.store.Read()
	now, ok := view.Upstream(u.Name)
	if !ok || (now != u && (raftfsm.Origin(now.URL) != raftfsm.Origin(u.URL) || !bytes.Equal(now.CACert, u.CACert))) {
		return nil, nil, errUnusable(u.Name, "its URL or CA has just changed")
	}
	c, ok := o.m.recent.Find(view, id, raftfsm.View.Credential)
	if !ok || !o.m.usable(c) || view.Revoked(raftfsm.RevokeCredential, id, raftfsm.Now) {
		return nil, nil, needsOperatorError{errUnusable(u.Name, id+" was revoked, and needs a new value")}
	}
	return c, now, checkWithdrawn(now)
}

// addTo adds the fixed and plain headers to the credential of a call. It only checks the client key, which a connection unseals.
func (o originSecrets) addTo(c Credential, u *raftfsm.Upstream) (Credential, error) {
	c.plainHeaders = u.PlainHeaders
	headers, key := OriginCredentialIDs(u)
	for _, id := range []string{headers, key} {
		if id == "" {
			continue
		}
		stored, _, err := o.find(u, id)
		if err != nil {
			return Credential{}, err
		}
		if c.ID == "" {
			c.ID, c.Generation = stored.ID, stored.Generation
		}
		if id == headers {
			fixed, err := o.m.open(stored)
			if err != nil {
				return Credential{}, err
			}
			c.Header = append(fixed.Header, c.Header...)
		}
	}
	return c, nil
}

// certificate returns an upstream's client certificate with its key.
func (o originSecrets) certificate(u *raftfsm.Upstream) (*tls.Certificate, error) {
	stored, now, err := o.find(u, raftfsm.CredentialID(u.Name, raftfsm.SubjectTLS))
	if err != nil {
		return nil, err
	}
	key, err := o.m.keys.OpenHere(stored.Sealed, crypto.CredentialBinding(stored.ID, stored.Generation))
	if err != nil {
		return nil, fmt.Errorf("open credential %s: %w", stored.ID, err)
	}
	pair, err := pemfile.Pair(now.ClientCert, key.Expose())
	if err != nil {
		return nil, fmt.Errorf("client certificate of server %s: %w", u.Name, err)
	}
	return &pair, nil
}

// recordUse checks and audits the use of a credential in a request that no call's record covers. It does nothing if id is empty.
func (o originSecrets) recordUse(ctx context.Context, u *raftfsm.Upstream, id string) error {
	if id == "" {
		return nil
	}
	if _, _, err := o.find(u, id); err != nil {
		return err
	}
	return o.m.mayUse(ctx, u.Name, id)
}

// access returns the function that adds the headers and the certificate to the requests of discovery and to token requests.
func (o originSecrets) access(u *raftfsm.Upstream) transport.AccessFunc {
	return func(ctx context.Context, to *url.URL) (a transport.Access, err error) {
		if raftfsm.Origin(to.String()) != raftfsm.Origin(u.URL) {
			return a, nil
		}
		fixed, err := o.addTo(Credential{}, u)
		if err != nil {
			return a, err
		}
		a.Header = http.Header{}
		for _, f := range fixed.Authorization().Header {
			a.Header.Set(f.Name, f.Value)
		}
		headers, key := OriginCredentialIDs(u)
		if key != "" {
			a.Certificate, err = o.certificate(u)
			if err != nil {
				return a, err
			}
		}
		return a, errors.Join(o.recordUse(ctx, u, headers), o.recordUse(ctx, u, key))
	}
}

// ClientCertValidity returns the validity period of an upstream's client certificate, or zero times if it has none.
func ClientCertValidity(u *raftfsm.Upstream) (from, until time.Time) {
	chain, _ := pemfile.Certificates(u.ClientCert) // validated when it was applied
	for _, c := range chain {
		if until.IsZero() || c.NotAfter.Before(until) {
			from, until = c.NotBefore, c.NotAfter
		}
	}
	return from, until
}

// originConditions reports revoked fixed headers, and a client certificate that is revoked, has expired or will soon.
func originConditions(view raftfsm.View, u *raftfsm.Upstream, now time.Time) (all []health.Condition) {
	const notice = 30 * 24 * time.Hour // or the last quarter of a shorter lifetime
	headers, key := OriginCredentialIDs(u)
	for _, id := range []string{headers, key} {
		if id == "" {
			continue
		}
		c := health.Condition{Kind: health.Credential, Subject: id, State: health.OK}
		from, until := ClientCertValidity(u)
		expiry := fmt.Sprintf("the client certificate of server %s is valid until %s", u.Name, until.UTC().Format(time.RFC3339))
		switch stored, ok := view.Credential(id); {
		case !ok || stored.State != raftfsm.CredentialActive:
			c.State = health.Warning
			c.Message = "the credential " + id + " is revoked"
			c.Remedy = remedyForRevoked(u.Name)
		case id == key && now.After(until):
			c.State = health.Failing
			c.Message = expiry
			c.Remedy = "Give the server a new clientCert with `sallyport set`."
		case id == key && until.Sub(now) < min(notice, until.Sub(from)/4):
			c.State = health.Warning
			c.Message = expiry
			c.Remedy = "Give the server a new clientCert with `sallyport set`."
		}
		all = append(all, c)
	}
	return all
}
