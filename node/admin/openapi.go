package admin

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"reflect"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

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
	cfg.Components.Schemas = huma.NewMapRegistry("#/components/schemas/", schemaName)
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

// schemaName keeps the name under which releases have published the body of a rollback, because generated clients use it.
func schemaName(t reflect.Type, hint string) string {
	name := huma.DefaultSchemaNamer(t, hint)
	if name == reflect.TypeFor[wire.RollbackRequest]().Name() {
		return "ChangeTerms"
	}
	return name
}
