package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
)

// table holds the operations of the API.
type table struct {
	huma.API
	server *api
}

// newTable returns a table that adds its operations to mux. Each request is authenticated and authorized, and each refusal is audited.
func (a *api) newTable(mux *http.ServeMux, cfg huma.Config) table {
	cfg.Transformers = []huma.Transformer{withoutValues, a.auditForbidden}
	routes := humago.New(mux, cfg)
	routes.UseMiddleware(a.authenticate(routes))
	mux.HandleFunc("/v1/", a.unknownPath(mux))
	return table{routes, a}
}

// handle adds an operation whose response is a JSON body. The body is ignored if serve returns an error.
func handle[Input, Body any](routes table, op huma.Operation, serve func(context.Context, *Input) (*Body, error)) {
	type output struct{ Body *Body }
	handleRaw(routes, op, func(ctx context.Context, in *Input) (*output, error) {
		body, err := serve(ctx, in)
		return &output{body}, err
	})
}

// handleRaw adds an operation that returns one of huma's output structs, because its response has no body, has headers or is a stream.
// Errors become problem documents here, so that no operation can send the text of an internal one.
func handleRaw[Input, Output any](routes table, op huma.Operation, serve func(context.Context, *Input) (*Output, error)) {
	huma.Register(routes.API, op, func(ctx context.Context, in *Input) (*Output, error) {
		out, err := serve(ctx, in)
		return out, routes.server.problem(ctx, err)
	})
}
