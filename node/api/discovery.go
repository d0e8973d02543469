package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// DiscoveryRequest names an MCP server to probe before it is added as an upstream.
type DiscoveryRequest struct {
	URL      string `json:"url" maxLength:"2048"`
	Insecure bool   `json:"insecure,omitempty" doc:"Permits plain http to hosts other than loopback."`
	// Header or ClientID, with Secret, is a credential for listing the tools. It is not stored.
	Header   string          `json:"header,omitempty" maxLength:"128" doc:"The header of an API key."`
	ClientID string          `json:"clientID,omitempty" maxLength:"2048" doc:"An OAuth client for the client credentials grant."`
	Secret   manifest.Secret `json:"secret,omitzero" doc:"The complete value of the header, or the client secret. It is not stored."`
	Scopes   []string        `json:"scopes,omitempty" maxItems:"64" nullable:"false"`
}

// Discovery is the result of probing an MCP server.
type Discovery struct {
	Status       int              `json:"status" doc:"The HTTP status of the response to tools/list without a credential."`
	Issuer       string           `json:"issuer,omitempty" doc:"The authorization server that the upstream names."`
	Problem      string           `json:"problem,omitempty" doc:"Why no authorization server was found, although a credential is required."`
	Scopes       []string         `json:"scopes,omitempty" nullable:"false"`
	Registers    bool             `json:"registers,omitempty" doc:"The authorization server lets the gateway register as a client."`
	Name         string           `json:"name,omitempty" doc:"The name that the upstream reports for itself."`
	Tools        []DiscoveredTool `json:"tools,omitempty" nullable:"false"`
	MoreTools    bool             `json:"moreTools,omitempty" doc:"The upstream has more tools than those listed."`
	ToolsProblem string           `json:"toolsProblem,omitempty" doc:"Why the tools could not be listed."`
}

// DiscoveredTool is a tool of an MCP server that has not been added yet.
type DiscoveredTool struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
}

// registerDiscovery adds the operation that probes a URL. It allows the same roles and URLs as applying an upstream does.
func (a *api) registerDiscovery(routes table) {
	type discoverInput struct{ Body DiscoveryRequest }
	discover := operation(operators.andTeams(), http.MethodPost, "/v1/discovery", "discover", "Preview an MCP server by its URL")
	handle(routes, discover, func(ctx context.Context, in *discoverInput) (*Discovery, error) {
		address, _, _ := strings.Cut(in.Body.URL, "?") // a query may hold a key, which errors would quote
		if t := caller(ctx).teamIn(a.Store.Read()); t != nil && !manifest.CoversURL(t.URLs, address) {
			return nil, huma.Error403Forbidden("the URL is not in spec.urls of team " + t.Name + ": ask an owner to add it")
		}
		d := manifest.Upstream{Spec: manifest.UpstreamSpec{URL: address, Insecure: in.Body.Insecure}}
		d.APIVersion = manifest.APIVersion
		d.Kind = manifest.KindUpstream
		d.Metadata.Name = "preview"
		if problems := d.Validate(); len(problems) > 0 {
			return nil, invalid(problems)
		}
		c := upstream.PreviewCredential{
			Header: in.Body.Header, ClientID: in.Body.ClientID, Secret: in.Body.Secret.Value(), Scopes: in.Body.Scopes,
		}
		if c.Header != "" && c.ClientID != "" || (c.Header+c.ClientID == "") != c.Secret.Empty() {
			return nil, invalid(manifest.Problems{{Pointer: "/secret", Message: "must be given inline, together with either header or clientID"}})
		}
		if a.Audit.Append(ctx, a.auditRecord(ctx, action{method: "discover", kind: "server", name: raftfsm.Origin(address)}, nil)) != nil {
			return nil, errUnrecorded()
		}
		record := d.Record()
		found, err := a.Discover(ctx, &record, c)
		if err != nil {
			return nil, huma.Error502BadGateway(fmt.Sprintf("the upstream does not respond (%v): check the URL", err))
		}
		out := Discovery{
			Status: found.Status, Issuer: found.Issuer, Problem: found.Problem, Scopes: found.Scopes, Registers: found.Registers,
			Name: found.Name, MoreTools: found.MoreTools, ToolsProblem: found.ToolsProblem,
		}
		for _, t := range found.Tools {
			out.Tools = append(out.Tools, DiscoveredTool(t))
		}
		return &out, nil
	})
	a.registerIssuerDiscovery(routes)
}
