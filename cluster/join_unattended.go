package cluster

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/cluster/seeds"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// SeekConfig configures how an unattended node finds its cluster.
type SeekConfig struct {
	JoinConfig
	// ReadToken is called before each attempt, because the join token may be provided after the node starts. It may be nil.
	ReadToken func() (crypto.JoinToken, error)
	// Bootstrap lets the node create the cluster if its own address is the first in Addresses and no node at the other addresses has a
	// cluster.
	Bootstrap bool
}

var (
	errClusterExists     = errors.New("there is a cluster already")
	errNoJoinCredentials = errors.New("this node has no data and no way to join a cluster: " +
		"mount its disk, or give it a join token with --join-token-file")
)

// Seek tries to join a cluster until it succeeds, or until it is certain that this node must create the cluster. Call Open next in both
// cases.
func Seek(ctx context.Context, cfg SeekConfig) error {
	if _, err := os.Stat(storage.LogPath(cfg.DataDir.Path)); err == nil && cfg.Bootstrap {
		return nil // a Raft log exists, so this node has already begun to create the cluster
	}
	isFinal := func(err error) bool { return errors.Is(err, errNoJoinCredentials) }
	return asJoiner(cfg.JoinConfig, func(j *joiner) error {
		return j.keepTrying(ctx, func(ctx context.Context) error { return j.seekOnce(ctx, cfg) }, isFinal)
	})
}

func (j *joiner) seekOnce(ctx context.Context, cfg SeekConfig) (err error) {
	var notBegun error
	if cfg.Bootstrap {
		if notBegun = j.checkMayBootstrap(ctx); !errors.Is(notBegun, errClusterExists) {
			return notBegun
		}
	}
	switch {
	case cfg.ReadToken != nil:
		j.Token, err = cfg.ReadToken()
	case j.Pods == nil:
		err = errNoJoinCredentials
	}
	if err == nil {
		err = j.join(ctx)
	}
	if err != nil && notBegun != nil {
		return fmt.Errorf("%w; %w", notBegun, err)
	}
	return err
}

// checkMayBootstrap returns the reason why this node must not create a cluster, or nil. An address that does not respond is such a reason,
// because a cluster may exist there. Otherwise a node whose disk is not mounted would create a second, empty cluster.
func (j *joiner) checkMayBootstrap(ctx context.Context) error {
	if j.Pods != nil {
		if authority, err := j.Pods.Authority(ctx); err != nil {
			return err
		} else if len(authority) > 0 {
			return fmt.Errorf("%w: its CA certificate is published (only if that cluster is lost, delete ca.pem from the ConfigMap)",
				errClusterExists)
		}
	}
	addresses, doubt := seeds.Resolve(ctx, net.DefaultResolver, j.Addresses)
	for i, seen := range probeAll(ctx, j.sock, addresses) {
		if seen.err != nil {
			doubt = cmp.Or(doubt, fmt.Errorf("cannot find out whether %s has a cluster: %w", addresses[i], seen.err))
			continue
		}
		if id, err := crypto.IdentityOf(seen.chain[0]); err != nil || id.Cluster != noCluster {
			return fmt.Errorf("%w at %s", errClusterExists, addresses[i])
		}
		if i == 0 && crypto.KeyHash(seen.chain[0]) != j.own.Key.Hash() {
			doubt = cmp.Or(doubt, fmt.Errorf("%s is the first in the list, and has not created the cluster yet", addresses[0]))
		}
	}
	return doubt
}

// probeResult is the certificate chain presented at an address. The peer proved possession of the key; nothing else was verified.
type probeResult struct {
	chain []*x509.Certificate
	err   error
}

func probeAll(ctx context.Context, sock *transport.PeerSocket, addresses []string) []probeResult {
	seen := make([]probeResult, len(addresses))
	var asking task.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			var shown atomic.Pointer[[]*x509.Certificate] // atomic, because the TLS handshake may call back after Probe has returned
			seen[i].err = sock.Probe(ctx, address, func(chain []*x509.Certificate) error {
				shown.Store(&chain)
				return nil
			})
			if seen[i].err == nil {
				seen[i].chain = *shown.Load()
			}
		})
	}
	asking.Wait()
	return seen
}
