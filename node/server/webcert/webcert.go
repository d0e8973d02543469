// Package webcert provides the TLS certificate that a node presents to clients. It comes from files, from an ACME server or from the
// cluster's CA.
package webcert

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
	"github.com/sallyport-gateway/sallyport/node/server/acme"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// CAFile is the file in the data directory that holds the cluster's CA certificates, for clients to trust.
const CAFile = "ca.pem"

// Source provides the certificate.
type Source struct {
	// GetCertificate implements tls.Config.GetCertificate.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Issuer orders ACME certificates on the leader. It exists without --acme too, so that such a leader reports why it orders none.
	Issuer *acme.Issuer

	cluster *cluster.Node
	dir     *cluster.DataDir
	log     *slog.Logger
	acme    *acme.Manager        // nil without --acme
	files   *transport.CertFiles // nil without --tls-cert
}

// Open selects the source that cfg names. It must be called before the cluster starts.
func Open(
	cfg config.Node, c *cluster.Node, dir *cluster.DataDir, key *nodekey.Key, version string, conditions *health.Registry, log *slog.Logger,
) (*Source, error) {
	orders, err := acme.NewIssuer(acme.IssuerConfig{
		ACME: cfg.ACME, Store: c, Control: c.Keys().Named(raftfsm.KeyringControl), Version: version, Now: time.Now, Log: log,
	})
	if err != nil {
		return nil, err
	}
	s := &Source{Issuer: orders, cluster: c, dir: dir, log: log}
	s.GetCertificate = s.fromClusterCA
	ask := cluster.AskLeader(c, rpc.ForMembers(acme.PathOrder, 16<<10, rpc.PerSecond(1, 20)), orders.Accept)
	switch {
	case cfg.ACME.Email != "":
		s.acme, err = acme.NewManager(acme.ManagerConfig{
			ACME: cfg.ACME, Node: dir.Node, State: c, Dir: dir, KEK: key.KEK(), Ask: ask, Fallback: s.fromClusterCA, Now: time.Now, Log: log,
			Health: conditions.Check(health.ACME, ""),
		})
		s.GetCertificate = s.acme.GetCertificate
	case cfg.TLSCert != "":
		s.files, err = transport.LoadCertFiles(cfg.TLSCert, cfg.TLSKey, log)
		s.GetCertificate = s.files.GetCertificate
	}
	if err != nil {
		return nil, err
	}
	conditions.Watch(s.conditions)
	return s, nil
}

func (s *Source) fromClusterCA(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if cert := s.cluster.Identity().Web(); cert != nil {
		return cert, nil
	}
	return nil, errors.New("this node has no certificate yet")
}

// Await waits briefly for a certificate from the cluster's CA. The leader issues a new one if the node has lost its own.
func (s *Source) Await(ctx context.Context) {
	const interval, timeout = 50 * time.Millisecond, 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for s.files == nil && s.cluster.Identity().Web() == nil {
		if retry.Sleep(ctx, interval) != nil {
			s.log.Warn("this node has no certificate for clients yet: it gets one from the leader")
			return
		}
	}
}

// Reload reads the files of --tls-cert again, if there are any.
func (s *Source) Reload() error {
	if s.files == nil {
		return nil
	}
	return s.files.Reload()
}

// Leaf returns the certificate that clients currently see, or nil if there is none yet.
func (s *Source) Leaf() *x509.Certificate {
	cert, err := s.GetCertificate(nil)
	if err != nil {
		return nil
	}
	return cert.Leaf
}

// RunACME keeps the ACME certificate renewed until ctx ends. It returns immediately without --acme.
func (s *Source) RunACME(ctx context.Context) {
	if s.acme != nil {
		s.acme.Run(ctx)
	}
}

// WriteCA writes CAFile.
func (s *Source) WriteCA() error {
	c, ok := s.cluster.Read().Cluster()
	if !ok {
		return nil // the state has not arrived yet, and KeepCA writes the file when it does
	}
	return s.dir.WriteFile(CAFile, c.Trusted())
}

// KeepCA rewrites CAFile whenever the CA is rotated, until ctx ends.
func (s *Source) KeepCA(ctx context.Context) {
	for {
		watch := s.cluster.Read().WatchCluster()
		err := s.WriteCA()
		health.ReportJob(ctx, err)
		if err != nil && retry.Sleep(ctx, time.Second) == nil {
			continue
		}
		if watch.Wait(ctx) != nil {
			return
		}
	}
}
