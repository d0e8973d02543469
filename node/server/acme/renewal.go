package acme

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leafOf returns the node's certificate if the configured ACME server issued it, and otherwise nil.
func (i *Issuer) leafOf(o *raftfsm.ACMEOrder) *x509.Certificate {
	if len(o.Issued.Chain) == 0 || o.Issued.Directory != i.Directory {
		return nil
	}
	leaf, _ := x509.ParseCertificate(o.Issued.Chain[0]) // it was parsed before it was stored
	return leaf
}

// schedule sets when a new certificate is renewed. info is nil if the server has no renewal information (ARI, RFC 9773).
func schedule(issued *raftfsm.ACMEIssued, leaf *x509.Certificate, info *acme.RenewalInfo, now time.Time) {
	left := leaf.NotAfter.Sub(now)
	issued.RenewTime = now.Add(left / 3 * 2).UnixMilli()
	if info != nil {
		follow(issued, leaf, *info, now)
	}
	// Set a minimum wait, so that an ACME server that always suggests renewal times in the past cannot cause a loop of orders.
	issued.RenewTime = max(issued.RenewTime, now.Add(min(left/3, 6*time.Hour)).UnixMilli())
}

// follow moves a certificate's renewal time into the window that the ACME server suggests.
func follow(issued *raftfsm.ACMEIssued, leaf *x509.Certificate, info acme.RenewalInfo, now time.Time) {
	wait := 6 * time.Hour
	if info.RetryAfter != nil {
		wait = min(max(time.Until(*info.RetryAfter), time.Hour), 24*time.Hour)
	}
	issued.CheckTime = now.Add(wait).UnixMilli()
	planned, window := time.UnixMilli(issued.RenewTime), info.SuggestedWindow
	if info.HasWindow() && (planned.Before(window.Start) || planned.After(window.End)) {
		issued.RenewTime = min(info.SelectedTime.UnixMilli(), lastChance(leaf).UnixMilli())
	}
}

// lastChance returns the latest time for a renewal that still leaves time for retries.
func lastChance(leaf *x509.Certificate) time.Time {
	return leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 10)
}

func (i *Issuer) checkRenewal(ctx context.Context, o raftfsm.ACMEOrder) error {
	leaf := i.leafOf(&o)
	info, err := i.server.GetRenewalInfo(ctx, leaf)
	if err != nil && ctx.Err() == nil {
		i.Log.Warn("the ACME server gave no renewal information; the schedule stays as it is", "for", o.Node, "error", err)
	}
	follow(&o.Issued, leaf, info, i.Now())
	return i.save(ctx, &o)
}

// retire revokes the certificate of a removed node, which still has the key, and deletes its order.
func (i *Issuer) retire(ctx context.Context, o raftfsm.ACMEOrder) error {
	if leaf := i.leafOf(&o); leaf != nil && leaf.NotAfter.After(i.Now()) {
		i.server.retryAfter = 0
		account, err := i.account(ctx)
		if err == nil {
			err = i.server.RevokeCertificate(ctx, account, leaf, nil, acme.ReasonCessationOfOperation)
		}
		switch problem := problemOf(err); {
		case err == nil || problem.Type == acme.ProblemTypeAlreadyRevoked:
			i.Log.Info("revoked the certificate of a removed node", "for", o.Node)
		case refused(problem):
			i.Log.Warn("the ACME server refuses to revoke the certificate of a removed node", "for", o.Node, "error", err)
		default:
			return i.fail(ctx, o, fmt.Errorf("revoke the certificate: %w", err))
		}
	}
	_, err := i.Store.Apply(ctx, &raftfsm.DeleteACMEOrder{Node: o.Node})
	return err
}
