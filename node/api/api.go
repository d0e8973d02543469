// Package api serves a node's admin API under /v1: resources, tokens, revocations, status and the audit log. The OpenAPI description is
// generated from the types in this package. Only admin tokens are accepted, never an agent's gateway token.
//
// A kind of resource or record has a file of its own name, such as agents.go, checks.go and users.go. Other files are grouped by prefix:
//
//	api, auth, page, problem  the routes, who may call them, paging and errors
//	resource, apply, commit   what all kinds of resources share, and writing one of them
//	change                    planning and committing an atomic change of many resources
//	history, rollback         the revisions that changes leave, and undoing one
//	team                      teams, and what a team's token may change and read
//	privilege                 refusing a write that would give its author more authority
//	policy, redaction         checking and previewing rules before they are stored
//	access, caller            who may use what
//	upstream, secret          upstreams, their secrets, and references to secrets in Vault
//	tool                      the tools of upstreams, their versions, and tool sets
//	token, revocation         issuing, rotating and revoking tokens
//	member, join, ca, keys    the cluster's nodes, its CA and its keyrings
//	audit, usage              searching the audit log, and its totals
package api

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/node/api/internal/credentials"
	"github.com/sallyport-gateway/sallyport/node/api/internal/operations"
	"github.com/sallyport-gateway/sallyport/node/api/internal/people"
	"github.com/sallyport-gateway/sallyport/node/api/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/internal/tokens"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/authserver"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Cluster is the API's view of this node and its cluster.
type Cluster interface {
	route.Replica
	tokens.Revoker
	operations.Membership
}

// Config holds the API's dependencies. All fields except Clock and Denials are required.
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
	// Activity collects the last hour's call statistics and the conditions from every reachable node.
	Activity func(context.Context, activity.Query) map[string]*activity.Report
	// Usage collects the totals of calls from every node.
	Usage usage.Collect
	// NodeFiles returns the files that describe this process in a bug report.
	NodeFiles func() (map[string][]byte, error)
	// Discover probes an MCP server that has not been applied as an upstream yet.
	Discover  func(context.Context, *raftfsm.Upstream, upstream.PreviewCredential) (upstream.Preview, error)
	Refresher credentials.Refresher
	// ListTools fetches an upstream's tool list. token is the id of the admin token that requested it.
	ListTools func(ctx context.Context, upstream, token string) ([]wire.ListedTool, error)
	Log       *slog.Logger
	Version   string
	Clock     func() time.Time // time.Now when nil
}

// api implements the admin API's operations.
type api struct {
	Config
	*resources.API
}

func newAPI(cfg Config) *api {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Denials == nil {
		cfg.Denials = audit.NewDenials()
	}
	shared := route.Config{Store: cfg.Store, Replica: cfg.Cluster, Audit: cfg.Audit, Denials: cfg.Denials, Log: cfg.Log, Clock: cfg.Clock}
	return &api{Config: cfg, API: resources.New(shared, resources.Config{
		Control: cfg.Control, Session: cfg.Session, Data: cfg.Data, Policies: cfg.Policies, Vault: cfg.Vault,
	})}
}

// CountRisks exports the counts of what `sallyport doctor` would report, until ctx ends. Only the leader runs it.
func CountRisks(ctx context.Context, cfg Config, metrics operations.RiskMetrics) {
	cfg.operations(newAPI(cfg).Server).CountRisks(ctx, metrics)
}

// RenewSecrets keeps the stored copies of Vault secrets current, until ctx ends. Only the leader runs it.
func RenewSecrets(ctx context.Context, cfg Config, conditions *health.Registry) {
	newAPI(cfg).KeepSecrets(ctx, conditions)
}

// New returns the handler for all paths under /v1/.
func New(cfg Config) http.Handler {
	a := newAPI(cfg)
	mux := http.NewServeMux()
	routes := a.NewTable(mux, humaConfig(cfg.Version))

	a.Register(routes)
	(&credentials.API{
		Server: a.Server, Data: cfg.Data, Refresher: cfg.Refresher, Discover: cfg.Discover, ListTools: cfg.ListTools,
	}).Register(routes)
	cfg.operations(a.Server).Register(routes)
	(&tokens.API{
		Server: a.Server, Cluster: cfg.Cluster, Confirmations: cfg.Confirmations, ParseAccessToken: cfg.ParseAccessToken,
		RememberRevoked: a.RememberRevoked,
	}).Register(routes)
	(&people.API{
		Server: a.Server, Policies: cfg.Policies, Monitor: cfg.Monitor, Usage: cfg.Usage, Cluster: cfg.Cluster, Activity: cfg.Activity,
	}).Register(routes)

	mux.HandleFunc("GET /v1/openapi.json", serveOpenAPI(routes, cfg.Log))
	return noStore(decompressApply(mux))
}

// serveOpenAPI returns the handler for the OpenAPI document, which needs no token.
func serveOpenAPI(routes huma.API, log *slog.Logger) http.HandlerFunc {
	// Encode on first use: doing it at startup would cost a third of a new node's startup CPU time.
	encoded := sync.OnceValues(func() ([]byte, error) { return json.Marshal(routes.OpenAPI()) })
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := encoded()
		if err != nil {
			log.ErrorContext(r.Context(), "cannot encode the OpenAPI description", "error", err)
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/openapi+json")
		if _, err := w.Write(text); err != nil {
			log.DebugContext(r.Context(), "cannot write the response", "error", err)
		}
	}
}

// humaConfig returns the huma configuration: OpenAPI metadata and the JSON codec for bodies.
func humaConfig(version string) huma.Config {
	cfg := huma.DefaultConfig("Sallyport admin API", version)
	// serveOpenAPI serves the document instead.
	cfg.OpenAPIPath = ""
	cfg.DocsPath = ""
	cfg.SchemasPath = ""
	cfg.CreateHooks = nil // the default hook adds $schema to every body
	format := huma.Format{Marshal: route.WriteJSON, Unmarshal: route.ReadJSON}
	cfg.Formats = map[string]huma.Format{"application/json": format, "json": format} // "json" covers media types that end in +json
	cfg.RejectUnknownQueryParameters = true
	cfg.Info.Description = "Resources, tokens, revocations, status and audit of a Sallyport gateway. Errors are problem documents (RFC 9457)."
	cfg.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"admin": {Type: "http", Scheme: "bearer", BearerFormat: "spa_...", Description: "An admin token; its role decides what it may do."},
	}
	cfg.Security = []map[string][]string{{"admin": {}}}
	schemas := cfg.Components.Schemas
	schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Secret](), reflect.TypeFor[secretSchema]())
	schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Text](), reflect.TypeFor[string]())
	schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Bound](), reflect.TypeFor[float64]())
	schemas.RegisterTypeAlias(reflect.TypeFor[manifest.OnStale](), reflect.TypeFor[onStaleSchema]())
	schemas.RegisterTypeAlias(reflect.TypeFor[raftfsm.Grant](), reflect.TypeFor[grantSchema]())
	schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Reuse](), reflect.TypeFor[reuseSchema]())
	return cfg
}

// secretSchema provides the OpenAPI schema of manifest.Secret.
type secretSchema struct{}

// Schema implements huma.SchemaProvider.
func (secretSchema) Schema(huma.Registry) *huma.Schema {
	ref := &huma.Schema{
		Type: huma.TypeObject, Required: []string{"path", "key"},
		Properties: map[string]*huma.Schema{"path": {Type: huma.TypeString}, "key": {Type: huma.TypeString}},
	}
	valueFrom := &huma.Schema{Type: huma.TypeObject, Description: "Only in upstreams.", Properties: map[string]*huma.Schema{"vault": ref}}
	return &huma.Schema{
		Description: "Requests may contain the secret; responses never do. {set: true} stands for the stored secret, and keeps it.",
		OneOf: []*huma.Schema{
			{Type: huma.TypeString, WriteOnly: true},
			{Type: huma.TypeObject, Properties: map[string]*huma.Schema{"set": {Type: huma.TypeBoolean}, "valueFrom": valueFrom}},
		},
	}
}

// onStaleSchema provides the OpenAPI schema of manifest.OnStale.
type onStaleSchema struct{}

// Schema implements huma.SchemaProvider.
func (onStaleSchema) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{
		OneOf: []*huma.Schema{
			{Type: huma.TypeString, Enum: []any{"refuse"}},
			{Type: huma.TypeObject, Properties: map[string]*huma.Schema{"serve": {Type: huma.TypeString, Description: "duration, such as 10m"}}},
		},
	}
}

// reuseSchema provides the OpenAPI schema of manifest.Reuse.
type reuseSchema struct{}

// Schema implements huma.SchemaProvider.
func (reuseSchema) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{
		OneOf: []*huma.Schema{
			{Type: huma.TypeString, Description: "strict, grace: DURATION (such as grace: 30s), overlapping or non-rotating"},
			{Type: huma.TypeObject, Properties: map[string]*huma.Schema{"grace": {Type: huma.TypeString, Description: "duration, such as 30s"}}},
		},
	}
}

type grantSchema struct{}

// Schema implements huma.SchemaProvider.
func (grantSchema) Schema(huma.Registry) *huma.Schema {
	s := &huma.Schema{Type: huma.TypeString}
	for _, grant := range manifest.Enum(reflect.TypeFor[raftfsm.Grant](), "") {
		s.Enum = append(s.Enum, grant)
	}
	return s
}

// noStore forbids caching of responses, because some of them contain tokens.
func noStore(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}

func (cfg Config) operations(server *route.Server) *operations.API {
	return &operations.API{
		Server: server, Cluster: cfg.Cluster, Control: cfg.Control, Activity: cfg.Activity, Rewrap: cfg.Rewrap, NodeFiles: cfg.NodeFiles,
	}
}
