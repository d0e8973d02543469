// Package admin serves a node's admin API under /v1. Only admin tokens are accepted, never an agent's gateway token.
//
// This package joins the API's parts. It also has the leader's jobs that need them, and the checks of backups and audit logs that the
// command line makes without a node. Each part imports only those above it:
//
//	internal/route        authentication, audited writes, paging and errors
//	internal/lookup       finding users, tokens and credentials
//	internal/resources    the configuration and its changes
//	internal/credentials  credentials, tools and discovery
//	internal/operations   nodes, keys, backups and health
//	internal/tokens       tokens, sign-in and revocations
//	internal/oversight    users, groups, access, approvals, audit, usage and tool reports
//
// Beside them, permissions answers who may use what and plans how to give and remove access, references finds names that match nothing,
// offline checks files, revoker carries out revocations, and bundle packs support bundles. backups verifies archives, tokenref names a
// token without disclosing it, and convert copies a node's types into those of api/wire, which has the requests and responses.
//
// The tests that go through HTTP are here, because most of them need several parts.
package admin

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/node/admin/internal/credentials"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/operations"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/oversight"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/tokens"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Cluster is the API's view of this node and its cluster.
type Cluster interface {
	route.Replica
	tokens.Revoker
	operations.Membership
}

// ListedTool and RefusedListError are the results of Config.ListTools.
type (
	ListedTool       = credentials.ListedTool
	RefusedListError = credentials.RefusedListError
)

// Config holds the API's dependencies. All fields except Clock, Denials and AuditLoss are required.
type Config struct {
	Store    route.Store
	Control  route.Sealer // encrypts client secrets and private keys
	Data     route.DataSealer
	Session  route.Sealer // encrypts the HMAC keys of redactions that hash
	Policies resources.Policies
	Audit    route.Audit
	Denials  *audit.Denials
	// Monitor closes audit streams when their reader's access is revoked or expires.
	Monitor *access.Monitor
	Cluster Cluster
	Vault   resources.Vault
	// Rewrap moves the key that encrypts this node's other keys to a key management service or a file.
	Rewrap func(ctx context.Context, to string) error
	// ParseAccessToken checks the signature of an access token that the gateway issued.
	ParseAccessToken func(string) (*authserver.AccessToken, error)
	// Confirmations holds the administrator sign-ins that users have confirmed on this node.
	Confirmations *admins.Confirmations
	// Workloads verifies the tokens that CI jobs trade for admin tokens.
	Workloads tokens.Workloads
	// Activity collects the last hour's call statistics and the conditions from every reachable node.
	Activity func(context.Context, activity.Query) map[string]*activity.Report
	// Usage collects the totals of calls from every node.
	Usage usage.Collect
	// AuditLoss says which audit records of a removed node exist only on its own disk, or returns nil if there are none.
	AuditLoss func(node string) error
	// NodeFiles returns the files that describe this process in a bug report.
	NodeFiles func() (map[string][]byte, error)
	// Discover probes an MCP server that has not been applied as an upstream yet.
	Discover  func(context.Context, *raftfsm.Upstream, credential.PreviewCredential) (credential.Preview, error)
	Refresher credentials.Refresher
	// ListTools fetches an upstream's tool list. token is the id of the admin token that requested it. The error is
	// credential.ErrConnect if that token's user must connect an account first.
	ListTools func(ctx context.Context, upstream, token string) ([]ListedTool, error)
	Log       *slog.Logger
	Version   string
	Clock     func() time.Time // time.Now when nil
}

func (cfg Config) resources() *resources.API {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Denials == nil {
		cfg.Denials = audit.NewDenials()
	}
	shared := route.Config{Store: cfg.Store, Replica: cfg.Cluster, Audit: cfg.Audit, Denials: cfg.Denials, Log: cfg.Log, Clock: cfg.Clock}
	return resources.New(shared, resources.Config{
		Control: cfg.Control, Session: cfg.Session, Data: cfg.Data, Policies: cfg.Policies, Vault: cfg.Vault,
	})
}

func (cfg Config) operations(server *route.Server) *operations.API {
	return &operations.API{
		Server: server, Policies: cfg.Policies, Cluster: cfg.Cluster, Control: cfg.Control, Activity: cfg.Activity,
		Rewrap: cfg.Rewrap, NodeFiles: cfg.NodeFiles, AuditLoss: cfg.AuditLoss,
	}
}

// New returns the handler for all paths under /v1/.
func New(cfg Config) http.Handler {
	configuration := cfg.resources()
	server, mux := configuration.Server, http.NewServeMux()
	routes := server.NewTable(mux, humaConfig(cfg.Version))
	for _, part := range []interface{ Register(route.Table) }{
		configuration,
		&credentials.API{
			Server: server, Data: cfg.Data, Refresher: cfg.Refresher, Discover: cfg.Discover, ListTools: cfg.ListTools,
			Policies: cfg.Policies,
		},
		cfg.operations(server),
		&tokens.API{
			Server: server, Cluster: cfg.Cluster, Confirmations: cfg.Confirmations, ParseAccessToken: cfg.ParseAccessToken,
			RememberRevoked: configuration.RememberRevoked, Workloads: cfg.Workloads,
		},
		&oversight.API{
			Server: server, Policies: cfg.Policies, Monitor: cfg.Monitor, Usage: cfg.Usage, Cluster: cfg.Cluster, Activity: cfg.Activity,
		},
	} {
		part.Register(routes)
	}
	mux.HandleFunc("GET /v1/openapi.json", serveOpenAPI(routes, cfg.Log))
	return noStore(decompressApply(mux))
}

// noStore forbids caching of responses, because some of them contain tokens.
func noStore(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}
