package route

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Table holds the operations of the API.
type Table struct {
	huma.API
	server *Server
}

// NewTable returns a table that adds its operations to mux. Each request is authenticated and authorized, and each refusal is audited.
func (s *Server) NewTable(mux *http.ServeMux, cfg huma.Config) Table {
	cfg.Transformers = []huma.Transformer{withoutValues, s.auditForbidden}
	routes := humago.New(mux, cfg)
	routes.UseMiddleware(s.authenticate(routes))
	mux.HandleFunc("/v1/", s.unknownPath(mux))
	return Table{routes, s}
}

// Handle adds an operation whose response is a JSON body. The body is ignored if serve returns an error.
func Handle[Input, Body any](routes Table, op huma.Operation, serve func(context.Context, *Input) (*Body, error)) {
	type output struct{ Body *Body }
	HandleRaw(routes, op, func(ctx context.Context, in *Input) (*output, error) {
		body, err := serve(ctx, in)
		return &output{body}, err
	})
}

// HandleRaw adds an operation that returns one of huma's output structs, because its response has no body, has headers or is a stream.
// Errors become problem documents here, so that no operation can send the text of an internal one.
func HandleRaw[Input, Output any](routes Table, op huma.Operation, serve func(context.Context, *Input) (*Output, error)) {
	huma.Register(routes.API, op, func(ctx context.Context, in *Input) (*Output, error) {
		out, err := serve(ctx, in)
		return out, routes.server.Problem(ctx, err)
	})
}

// MaxBody is the maximum size of a request body.
const MaxBody = manifest.MaxBytes

// ReadJSON decodes strictly. It rejects duplicate member names, which two parsers could interpret differently.
func ReadJSON(data []byte, v any) error { return jsonv2.Unmarshal(data, v) }

// WriteJSON encodes the body of a response.
func WriteJSON(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

// RefusedTo returns the lowest role of each operation that the caller may not use.
func (routes Table) RefusedTo(who Principal) map[string]wire.Role {
	needs := map[string]wire.Role{}
	for _, path := range routes.OpenAPI().Paths {
		for _, o := range []*huma.Operation{path.Get, path.Put, path.Post, path.Delete} {
			if o == nil {
				continue
			}
			if may, _ := o.Metadata[accessKey].(Access); !may.anonymous && !who.May(may) {
				needs[o.OperationID] = wire.RankedRoles()[slices.IndexFunc(wire.RankedRoles(), may.Permits)]
			}
		}
	}
	return needs
}
