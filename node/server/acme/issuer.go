package acme

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state on the leader.
type Store interface {
	Replica
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// Keyring encrypts the ACME account key so that only voting nodes can read it.
type Keyring interface {
	Seal(crypto.Secret, crypto.Binding) ([]byte, error)
	Open([]byte, crypto.Binding) (crypto.Secret, error)
}

// IssuerConfig holds an Issuer's settings and dependencies.
type IssuerConfig struct {
	config.ACME
	Store   Store
	Control Keyring
	Version string
	Now     func() time.Time
	Log     *slog.Logger
}

// Issuer runs on the leader. It checks nodes' requests, and completes their orders with the ACME server.
type Issuer struct {
	IssuerConfig
	server *server
	// accepting serializes Accept, so that a node's concurrent requests cause only one Raft entry.
	accepting sync.Mutex
}

// NewIssuer reads the files that the settings name. It does not contact the server.
func NewIssuer(cfg IssuerConfig) (*Issuer, error) {
	s, err := newServer(cfg.ACME, cfg.Version)
	if err != nil {
		return nil, err
	}
	return &Issuer{IssuerConfig: cfg, server: s}, nil
}

// Accept opens a certificate order for the requesting node. A refused request reaches neither the Raft log nor the ACME server.
func (i *Issuer) Accept(ctx context.Context, from cluster.Peer, r Request) (none struct{}, err error) {
	switch {
	case i.Email == "":
		return none, errors.New("the leader runs without --acme: set it on every voter")
	case r.Directory != i.Directory:
		return none, fmt.Errorf("the leader uses the ACME server %s: set the same --acme-directory on every node", i.Directory)
	}
	names, err := requestedNames(r.CSR)
	if err != nil {
		return none, err
	}
	if err := checkNames(i.Store.Read(), from.ID, names); err != nil {
		return none, err
	}
	i.accepting.Lock()
	defer i.accepting.Unlock()
	o := orderOf(i.Store.Read(), from.ID)
	if o.ModifyIndex != r.Seen || (o.Open() && o.Directory == i.Directory) {
		return none, nil
	}
	if err := checkLimits(&o, i.Directory, names, i.Now()); err != nil {
		return none, err
	}
	o.Directory = i.Directory
	o.Names = names
	o.CSR = r.CSR
	o.URL = ""
	o.Challenge = nil
	o.Failure.RetryTime = min(o.Failure.RetryTime, i.Now().UnixMilli())
	o.ChallengeType = acme.ChallengeTypeTLSALPN01
	if r.HTTP {
		o.ChallengeType = acme.ChallengeTypeHTTP01
	}
	return none, i.save(context.WithoutCancel(ctx), &o) // a caller that hangs up must not release the lock before the commit
}

// Run processes orders until ctx ends. It must run only on the leader.
func (i *Issuer) Run(ctx context.Context) {
	if i.Email == "" {
		return
	}
	defer i.server.network.CloseIdleConnections()
	repeat(ctx, i.Store, func(ctx context.Context) {
		err := i.step(ctx)
		health.ReportJob(ctx, err)
		if err != nil && !errors.Is(err, raftfsm.ErrConflict) {
			_ = retry.Sleep(ctx, backoff(1)) // wait here, because the time of the order's next try could not be stored
		}
	})
}

// step does the most urgent work on the certificate orders, if there is any. Orders run one at a time, because TLS-ALPN-01 allows one
// challenge per name.
func (i *Issuer) step(ctx context.Context) error {
	view, now := i.Store.Read(), i.Now().UnixMilli()
	failed := failedNames(view, i.Directory)
	blocked := func(name string) bool { return now < failed[name].RetryTime }
	var open, check *raftfsm.ACMEOrder
	// An order can take minutes. Inside a loop over the view's iterator, it would keep all tokens in memory that are replaced meanwhile.
	for _, o := range slices.Collect(view.ACMEOrders()) {
		ready := now >= o.Failure.RetryTime
		switch m, ok := view.Node(o.Node); {
		case !ok || m.Removed():
			// Revoke a removed node's certificate at once, unless an earlier try failed and is backing off.
			if ready || (ok && o.ModifyIndex < m.RemovedIndex) {
				return i.retire(ctx, *o)
			}
		case o.Open() && o.Directory == i.Directory && ready && !slices.ContainsFunc(o.Names, blocked):
			if o.Challenge != nil { // the previous leader was validating this order
				return i.attempt(ctx, *o)
			}
			if open == nil || o.ModifyIndex < open.ModifyIndex {
				open = o
			}
		case o.Issued.Directory == i.Directory && o.Issued.CheckTime != 0 && now >= o.Issued.CheckTime && now < o.Issued.RenewTime:
			check = o
		}
	}
	switch {
	case open != nil:
		return i.attempt(ctx, *open)
	case check != nil:
		return i.checkRenewal(ctx, *check)
	}
	return nil
}

// save commits an order, unless it has changed since it was read.
func (i *Issuer) save(ctx context.Context, o *raftfsm.ACMEOrder) error {
	result, err := i.Store.Apply(ctx, &raftfsm.PutACMEOrder{Time: i.Now().UnixMilli(), Order: *o, Expect: new(o.ModifyIndex)})
	if err == nil {
		o.ModifyIndex = result.Index
	}
	return err
}
