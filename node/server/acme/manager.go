package acme

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Dir is the node's data directory.
type Dir interface {
	File(name string) string
	WriteFile(name string, data []byte) error
}

// ManagerConfig holds a Manager's settings and dependencies.
type ManagerConfig struct {
	config.ACME
	Node  string
	State Replica
	Dir   Dir
	KEK   *crypto.KEK
	// Ask sends a certificate request to the leader.
	Ask func(context.Context, Request) (struct{}, error)
	// Fallback returns the certificate from the cluster CA.
	Fallback func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	Now      func() time.Time
	Log      *slog.Logger
	// Health receives why the node lacks a certificate or cannot renew it.
	Health health.Check
}

// Manager runs on every node. It holds the private key, requests certificates from the leader and serves them.
type Manager struct {
	ManagerConfig
	current atomic.Pointer[tls.Certificate]

	// Only the goroutine that executes Run uses the following fields.
	file    keyFile
	nextKey *crypto.NodeKey
}

// NewManager loads the certificate of the node's last run.
func NewManager(cfg ManagerConfig) (*Manager, error) {
	m := &Manager{ManagerConfig: cfg}
	switch err := m.load(); {
	case errors.Is(err, format.ErrVersion):
		return nil, err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		m.Log.Warn("the stored ACME certificate is unusable; a new one is ordered", "file", m.Dir.File(keyFileName), "error", err)
	}
	return m, nil
}

// GetCertificate implements tls.Config.GetCertificate. Without a hello it returns the certificate whose expiry is to be monitored.
func (m *Manager) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	cert := m.current.Load()
	fallback, err := m.Fallback(hello)
	switch {
	case cert == nil:
		return fallback, err
	case hello == nil:
		return cert, nil
	case !covers(cert.Leaf, hello.ServerName), m.Now().After(cert.Leaf.NotAfter), err == nil && transport.TrustsIssuer(hello, fallback.Leaf):
		return fallback, err
	}
	return cert, nil
}

// errWaiting means that a certificate has been requested but not issued yet.
var errWaiting = errors.New("waiting for the leader to complete the order")

// Run keeps the certificate current until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	repeat(ctx, m.State, func(ctx context.Context) {
		err := m.step(ctx)
		health.ReportJob(ctx, nil)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			m.Health.OK()
		case errors.Is(err, errWaiting):
			m.Health.Unknown("ACME: "+err.Error(), "Wait for the order, which usually takes a few seconds.")
		default:
			m.Health.Fail("ACME: "+err.Error(),
				"Check that the ACME server can reach the node under each of its names, and that all nodes have the same --acme settings.")
		}
	})
}

func (m *Manager) step(ctx context.Context) error {
	view := m.State.Read()
	o := orderOf(view, m.Node)
	if err := m.install(o.Issued.Chain); err != nil {
		return fmt.Errorf("install the certificate: %w", err)
	}
	allowed, err := allowedNames(view, m.Node)
	if err != nil {
		return err
	}
	names := m.wanted(&o, allowed)
	if len(names) == 0 {
		return nil
	}
	if !o.Open() || o.Directory != m.Directory {
		if err := checkLimits(&o, m.Directory, names, m.Now()); err != nil {
			return err
		}
		if err := m.request(ctx, names, o.ModifyIndex); err != nil {
			return err
		}
	} else if o.Failure.Count > 0 {
		return failureOf(&o)
	}
	return fmt.Errorf("%w for %s", errWaiting, strings.Join(names, ", "))
}

// install starts serving a chain if it was issued for the pending key.
func (m *Manager) install(chain [][]byte) error {
	if m.nextKey == nil || len(chain) == 0 {
		return nil
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil || sha256.Sum256(leaf.RawSubjectPublicKeyInfo) != m.nextKey.Hash() {
		return err
	}
	if err := m.store(keyFile{Key: m.file.NextKey, Chain: chain}); err != nil {
		return err
	}
	m.Log.Info("the node serves a new ACME certificate", "names", leaf.DNSNames, "until", leaf.NotAfter)
	return nil
}

// wanted returns the names to order, or nil if the current certificate is sufficient.
func (m *Manager) wanted(o *raftfsm.ACMEOrder, allowed []string) []string {
	var leaf *x509.Certificate
	var urgent, due bool
	if cert := m.current.Load(); cert != nil {
		leaf, urgent = cert.Leaf, m.Now().After(lastChance(cert.Leaf))
		// The leader schedules renewals only for the certificate that it has on record.
		recorded := len(o.Issued.Chain) > 0 && bytes.Equal(o.Issued.Chain[0], leaf.Raw)
		due = !recorded || renewalDue(o, m.Directory, m.Now())
	}
	if covers(leaf, allowed...) && !due {
		return nil
	}
	// A node may request its own name and the cluster's. If one fails validation, order the others alone. A name that the current
	// certificate still covers is dropped as late as possible.
	failed := o.Failure.Name
	if rest := without(allowed, failed); len(o.Names) > 1 && len(rest) > 0 {
		if due && urgent {
			return rest
		}
		if !covers(leaf, failed) && (due || !covers(leaf, rest...)) {
			return rest
		}
	}
	return allowed
}

func (m *Manager) request(ctx context.Context, names []string, seen uint64) error {
	if m.nextKey == nil {
		if err := m.makeNextKey(); err != nil {
			return fmt.Errorf("generate a key: %w", err)
		}
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, m.nextKey.Signer())
	if err != nil {
		return fmt.Errorf("create a CSR: %w", err)
	}
	_, err = m.Ask(ctx, Request{Directory: m.Directory, CSR: csr, HTTP: m.HTTPListen != "", Seen: seen})
	return err
}
