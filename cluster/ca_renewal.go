package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// renewer keeps this node's own certificates valid.
type renewer struct {
	*replica
	leadership *leadership
	forwarder  *forwarder
	issuer     *issuer
	names      []string
	hosts      []string
}

// runRenewal renews this node's certificates before they expire, if they are not valid yet, and whenever its role or the CA changes.
func (rn *renewer) runRenewal(ctx context.Context) {
	const retryAfter, checkInterval = time.Second, 10 * time.Second
	// Back off between renewals, because each is a Raft write. If this node's clock disagrees with the leader's, even a new certificate
	// appears to need renewal immediately.
	repeats := retry.Backoff{Min: time.Second, Max: 5 * time.Minute}
	for ctx.Err() == nil {
		view := rn.Read()
		nodes := view.WatchNodes()
		cluster := view.WatchCluster()
		settings := view.WatchSettings()
		if !rn.renewalDue(view) {
			health.ReportJob(ctx, nil)
			repeats.Reset()
			bounded, cancel := context.WithTimeout(ctx, checkInterval)
			raftfsm.WaitAny(bounded, nodes, cluster, settings)
			cancel()
			continue
		}
		err, wait := rn.renew(ctx), retryAfter
		if err == nil {
			rn.log.Info("the node's certificates were renewed", "until", rn.identity.Expires())
			if wait = repeats.Next(); rn.identity.NeedsRenewal(time.Now()) {
				err = errors.New("by this machine's clock, the new certificate is not valid yet or about to expire: correct the clock (NTP)")
			}
		}
		health.ReportJob(ctx, err)
		pause(ctx, wait)
	}
}

func (rn *renewer) renewalDue(view raftfsm.View) bool {
	m, ok := view.Node(rn.id)
	c, formed := view.Cluster()
	if !ok || !formed || m.Removed() {
		return false
	}
	url := m.URL // an edge keeps the URL that it joined with
	if m.Role == raftfsm.RoleVoter {
		url = rn.self.Load().URL
	}
	names := pki.WebHosts(url, extraHosts(view, m.Role, rn.names))
	if web := rn.identity.Web(); web != nil && slices.ContainsFunc(names, func(name string) bool { return !pki.CoversHost(web.Leaf, name) }) {
		return true
	}
	return rn.identity.NeedsRenewal(time.Now()) || m.CertRole != m.Role || m.CAGeneration != c.CAGeneration
}

func (rn *renewer) renew(ctx context.Context) error {
	view := rn.Read()
	m, ok := view.Node(rn.id)
	c, formed := view.Cluster()
	if !ok || !formed {
		return errors.New("this node's membership record has not been replicated yet")
	}
	request, err := rn.identity.Key.Request(crypto.Identity{Cluster: c.ID, Node: rn.id, Role: string(m.Role)})
	if err != nil {
		return err
	}
	in := certificateRequest{Request: request, Hosts: rn.hosts, Self: *rn.self.Load()}
	var issued pki.Issued
	if rn.leadership.Leads() {
		issued, err = rn.issuer.certify(ctx, rn.id, in)
	} else {
		var leader string
		if leader, err = rn.leadership.otherLeader(); err == nil {
			issued, err = askLeader[pki.Issued](ctx, rn.forwarder, leader, pathCertificate, in)
		}
	}
	if err != nil {
		return err
	}
	return rn.identity.Install(issued)
}
