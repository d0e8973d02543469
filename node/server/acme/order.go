package acme

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	attemptTimeout = 3 * time.Minute
	pollInterval   = 2 * time.Second
)

// attempt tries to complete an open certificate order with the ACME server, and records the outcome.
func (i *Issuer) attempt(ctx context.Context, o raftfsm.ACMEOrder) error {
	// Check first that this leader can write, or it could place an order and fail to record it.
	if err := i.save(ctx, &o); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	i.server.retryAfter = 0
	issued, err := i.complete(bounded, &o)
	if err != nil {
		return i.fail(ctx, o, err)
	}
	if now := i.Now(); !renewalDue(&o, i.Directory, now) {
		o.ExtraTimes = append(recentExtras(&o, now), now.UnixMilli())
	}
	o.Issued = issued
	o.CSR = nil
	o.URL = ""
	o.Challenge = nil
	o.Failure = raftfsm.ACMEFailure{}
	return i.save(ctx, &o)
}

// complete drives an order to its certificate. It follows the status that the server reports, so it can resume from any point.
func (i *Issuer) complete(ctx context.Context, o *raftfsm.ACMEOrder) (none raftfsm.ACMEIssued, err error) {
	if err := checkNames(i.Store.Read(), o.Node, o.Names); err != nil {
		return none, finalError{error: err}
	}
	account, err := i.account(ctx)
	if err != nil {
		return none, err
	}
	if o.URL == "" {
		if err := i.place(ctx, account, o); err != nil {
			return none, fmt.Errorf("place the order: %w", err)
		}
	}
	for previous := ""; ; {
		order, err := i.server.GetOrder(ctx, account, acme.Order{Location: o.URL})
		if err != nil {
			return none, fmt.Errorf("read the order: %w", err)
		}
		switch order.Status {
		case previous, acme.StatusProcessing:
			if retry.Sleep(ctx, pollInterval) != nil {
				err = fmt.Errorf("the order is still %s: %w", order.Status, ctx.Err())
			}
		case acme.StatusPending:
			for _, url := range order.Authorizations {
				if err := i.authorize(ctx, account, o, url); err != nil {
					return none, err
				}
			}
		case acme.StatusReady:
			_, err = i.server.FinalizeOrder(ctx, account, order, o.CSR)
		case acme.StatusValid:
			return i.download(ctx, account, o, order.Certificate)
		default:
			err = fmt.Errorf("the ACME server reports the order %s as %s", o.URL, order.Status)
			if order.Error != nil {
				err = fmt.Errorf("%w: %w", err, order.Error)
			}
			return none, finalError{error: err}
		}
		if err != nil {
			return none, err
		}
		previous = order.Status
	}
}

func (i *Issuer) place(ctx context.Context, account acme.Account, o *raftfsm.ACMEOrder) error {
	var order acme.Order
	for _, name := range o.Names {
		order.Identifiers = append(order.Identifiers, acme.Identifier{Type: "dns", Value: name})
	}
	if leaf := i.leafOf(o); o.Issued.CheckTime != 0 && slices.ContainsFunc(o.Names, func(name string) bool { return covers(leaf, name) }) {
		order.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // optional; servers may exempt a replacement from rate limits
	}
	placed, err := i.server.NewOrder(ctx, account, order)
	if p := problemOf(err); order.Replaces != "" && p.Status != 0 && p.Status != http.StatusTooManyRequests &&
		p.Type != acme.ProblemTypeRejectedIdentifier {
		order.Replaces = "" // retry as a plain order: the old certificate was already replaced, or is unknown to this account
		placed, err = i.server.NewOrder(ctx, account, order)
	}
	if err != nil {
		return err
	}
	o.URL = placed.Location
	return i.save(ctx, o)
}

// authorize has the server validate one name, unless its authorization is still valid.
func (i *Issuer) authorize(ctx context.Context, account acme.Account, o *raftfsm.ACMEOrder, url string) error {
	authz, err := i.server.GetAuthorization(ctx, account, url)
	if err != nil || authz.Status == acme.StatusValid {
		return err
	}
	name := authz.Identifier.Value
	at := slices.IndexFunc(authz.Challenges, func(c acme.Challenge) bool { return c.Type == o.ChallengeType })
	if at < 0 {
		return finalError{fmt.Errorf("the ACME server offers no %s for %s: set or unset --acme-http-listen", o.ChallengeType, name), name}
	}
	challenge := authz.Challenges[at]
	o.Challenge = &raftfsm.ACMEChallenge{Name: name, Token: challenge.Token, KeyAuthorization: challenge.KeyAuthorization}
	if err := i.save(ctx, o); err != nil {
		return err
	}
	if challenge.Status == acme.StatusPending {
		if _, err := i.server.InitiateChallenge(ctx, account, challenge); err != nil {
			return fmt.Errorf("start the validation of %s: %w", name, err)
		}
	}
	if authz, err = i.server.PollAuthorization(ctx, account, authz); err == nil || authz.Status == acme.StatusPending {
		return err
	}
	route := "443 of that name leads to --listen, with TLS passed through"
	if o.ChallengeType == acme.ChallengeTypeHTTP01 {
		route = "80 of that name leads to --acme-http-listen"
	}
	return finalError{fmt.Errorf("validate %s: %w: check that TCP port %s", name, err, route), name}
}

func (i *Issuer) download(ctx context.Context, account acme.Account, o *raftfsm.ACMEOrder, url string) (raftfsm.ACMEIssued, error) {
	issued := raftfsm.ACMEIssued{Directory: i.Directory}
	chains, err := i.server.GetCertificateChain(ctx, account, url)
	if err != nil {
		return issued, fmt.Errorf("download the certificate: %w", err)
	}
	chain, err := pemfile.Certificates(chains[0].ChainPEM)
	if err != nil {
		return issued, finalError{error: fmt.Errorf("the ACME server's certificate chain %w", err)}
	}
	leaf := chain[0]
	csr, err := x509.ParseCertificateRequest(o.CSR)
	if err != nil || !bytes.Equal(csr.RawSubjectPublicKeyInfo, leaf.RawSubjectPublicKeyInfo) || !covers(leaf, o.Names...) {
		// The ACME server may give the same open order to two nodes that ask for the same names, so the certificate may be for the other node's
		// key.
		return issued, finalError{error: errors.New("the ACME server's certificate is for another key or other names")}
	}
	if !leaf.NotAfter.After(i.Now()) {
		return issued, finalError{error: errors.New("the ACME server's certificate has already expired: check the leader's clock")}
	}
	for _, c := range chain {
		issued.Chain = append(issued.Chain, c.Raw)
	}
	schedule(&issued, leaf, chains[0].RenewalInfo, i.Now())
	return issued, nil
}
