package demo

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	oauthClient = "sallyport" // the gateway's client id at the identity provider

	financeAgent = "FinanceAgent"
	supportAgent = "SupportAgent"
	assistant    = "Assistant"

	// The users of the demo's identity provider, and the name of its IdentityProvider resource.
	ada              = "ada"
	grace            = "grace"
	identityProvider = "corp"

	// firstLifetime is the lifetime of a user's first access token. It is short so that the tour soon sees a refresh.
	firstLifetime = 2 * time.Second

	// waitTimeout limits each wait of the tour for a background event.
	waitTimeout  = 30 * time.Second
	auditPause   = 5 * time.Millisecond
	renewalPause = 20 * time.Millisecond

	// drainTime limits the wait for calls in flight at shutdown.
	drainTime = 5 * time.Second
)

// environment holds all the servers and clients of a running demo.
type environment struct {
	dir        string // the temporary directory
	provider   *idp.Provider
	accounting *mcpserver.Server
	crm        *mcpserver.Server
	calendar   *mcpserver.Server
	notes      hostedServer
	shipping   restServer
	nodes      []*member
	killed     int // the index of the node that the tour killed
	version    string
	roots      *x509.CertPool    // the cluster CA
	network    *transport.Client // the HTTP client for the nodes
	owner      crypto.Secret     // the owner's admin token
	scimToken  crypto.Secret     // authenticates the demo's user directory at the gateway's SCIM endpoint
	admin      *client.Client    // the first node's admin API, as owner

	cleanups []func() error // cleanup functions, in start order
}

// startEnvironment starts all components, and stop stops them. ctx applies only to startup, so that at shutdown the nodes can drain before
// their upstreams stop.
func startEnvironment(ctx context.Context, version string) (*environment, error) {
	s := &environment{version: version}
	for _, begin := range []func(context.Context) error{
		s.makeDir,
		s.divertLogs,
		s.startProvider,
		s.startUpstreams,
		s.startFirst,
		s.openClient,
		s.startOthers,
		s.registerCallback,
		s.createSCIMToken,
		s.startHost,
		s.startShipping,
		s.provision,
	} {
		if err := begin(ctx); err != nil {
			return nil, errors.Join(err, s.stop())
		}
	}
	return s, nil
}

// stop stops all components in reverse order, and removes the temporary directory.
func (s *environment) stop() error {
	var failed []error
	for _, end := range slices.Backward(s.cleanups) {
		failed = append(failed, end())
	}
	return errors.Join(failed...)
}

func (s *environment) addCleanup(end func() error) { s.cleanups = append(s.cleanups, end) }

func (s *environment) makeDir(context.Context) (err error) {
	s.dir, err = os.MkdirTemp("", "sallyport-demo-")
	if err != nil {
		return fmt.Errorf("create a temporary directory: %w", err)
	}
	s.addCleanup(func() error { return os.RemoveAll(s.dir) })
	return nil
}

// divertLogs redirects the default loggers to a file, so that they do not interrupt the tour.
func (s *environment) divertLogs(context.Context) error {
	file, err := os.OpenFile(filepath.Join(s.dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	structured := slog.Default()
	plain := log.Writer()
	flags := log.Flags()
	slog.SetDefault(slog.New(slog.NewJSONHandler(file, nil)))
	s.addCleanup(func() error {
		slog.SetDefault(structured)
		// Restoring slog's default does not restore the output of package log.
		log.SetOutput(plain)
		log.SetFlags(flags)
		return file.Close()
	})
	return nil
}

func (s *environment) startProvider(ctx context.Context) (err error) {
	s.provider, err = idp.Start(context.WithoutCancel(ctx), idp.Config{
		Clients:       []idp.Client{{ID: oauthClient, Scopes: []string{mcpserver.AccountingScope, mcpserver.CRMScope, mcpserver.CalendarScope}}},
		People:        peopleNamed("Ada", "Grace", "Kim"), // Kim is a new employee, who is not in the tour
		OtherPeople:   employees(),
		FirstLifetime: firstLifetime,
		OpenScopes:    []string{mcpserver.CalendarScope},
	})
	if err != nil {
		return err
	}
	s.addCleanup(func() error { s.provider.Close(); return nil })
	return s.write(secretFile, s.provider.ClientSecret(oauthClient).ExposeString()+"\n")
}

func (s *environment) startUpstreams(ctx context.Context) (err error) {
	ctx = context.WithoutCancel(ctx)
	s.accounting, err = mcpserver.StartAccounting(ctx, s.provider.Issuer())
	if err != nil {
		return err
	}
	s.addCleanup(func() error { s.accounting.Close(); return nil })
	s.crm, err = mcpserver.StartCRM(ctx, s.provider.Issuer())
	if err != nil {
		return err
	}
	s.addCleanup(func() error { s.crm.Close(); return nil })
	s.calendar, err = mcpserver.StartCalendar(ctx, s.provider.Issuer())
	if err != nil {
		return err
	}
	s.addCleanup(func() error { s.calendar.Close(); return nil })
	for _, server := range []*mcpserver.Server{s.accounting, s.crm, s.calendar} {
		s.provider.RegisterResource(server.URL())
	}
	return nil
}

// openClient creates the HTTP and admin API clients for the nodes.
func (s *environment) openClient(context.Context) error {
	pem, err := os.ReadFile(s.first().CACertPath())
	if err != nil {
		return fmt.Errorf("read the node's CA certificate: %w", err)
	}
	s.roots = x509.NewCertPool()
	if !s.roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("read the node's CA certificate: there is none in %s", s.first().CACertPath())
	}
	token, err := os.ReadFile(s.first().AdminTokenPath())
	if err != nil {
		return fmt.Errorf("read the owner's token: %w", err)
	}
	s.network = transport.NewClient(transport.ClientConfig{RootCAs: s.roots})
	s.addCleanup(s.network.Close)
	s.owner = crypto.SecretString(strings.TrimSpace(string(token)))
	s.admin = client.New(s.first().URL(), s.owner, s.network)
	return nil
}

// registerCallback registers the gateway's sign-in callback with the identity provider.
func (s *environment) registerCallback(context.Context) error {
	s.provider.AllowRedirect(oauthClient, s.first().URL()+"/callback")
	return nil
}

// write creates a file in the demo's directory that only the current user can read.
func (s *environment) write(name, content string) error {
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o600); err != nil {
		return fmt.Errorf("write a file of the demo: %w", err)
	}
	return nil
}
