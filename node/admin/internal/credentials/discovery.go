package credentials

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type discoverInput struct{ Body wire.DiscoveryRequest }

// serveDiscover probes a URL. It allows the same roles and URLs as applying an upstream does.
func (a *API) serveDiscover(ctx context.Context, in *discoverInput) (*wire.Discovery, error) {
	address, _, _ := strings.Cut(in.Body.URL, "?") // a query may hold a key, which errors would quote
	if t := route.Caller(ctx).TeamIn(a.Store.Read()); t != nil && !manifest.CoversURL(t.URLs, address) {
		return nil, huma.Error403Forbidden("the URL is not in spec.urls of team " + t.Name + ": ask an owner to add it")
	}
	d := manifest.Upstream{Spec: manifest.UpstreamSpec{URL: address, Insecure: in.Body.Insecure, Regions: in.Body.Regions}}
	d.APIVersion = manifest.APIVersion
	d.Kind = manifest.KindUpstream
	d.Metadata.Name = "preview"
	if problems := d.Validate(); len(problems) > 0 {
		return nil, route.Invalid(problems)
	}
	c := credential.PreviewCredential{
		Header: in.Body.Header, ClientID: in.Body.ClientID, Secret: in.Body.Secret.Value(), Scopes: in.Body.Scopes,
	}
	if (c.Header != "" && c.ClientID != "") || (c.Header+c.ClientID == "") != c.Secret.Empty() {
		return nil, route.Invalid(manifest.Problems{{
			Pointer: "/secret", Message: "must be given inline, together with either header or clientID",
		}})
	}
	if err := a.AuditIntent(ctx, route.Action{Method: "discover", Kind: "server", Name: raftfsm.Origin(address)}); err != nil {
		return nil, err
	}
	record := d.Record()
	found, err := a.Discover(ctx, &record, c)
	if errors.Is(err, regional.ErrNoNode) {
		// The location lets clients tell this from a server that does not respond.
		return nil, huma.Error502BadGateway("the server was not asked", &huma.ErrorDetail{Location: "body.regions", Message: err.Error()})
	}
	if err != nil {
		return nil, huma.Error502BadGateway(fmt.Sprintf("the server does not respond (%s): check the URL", d.Spec.HideKeysIn(err.Error())))
	}
	out := wire.Discovery{
		Status: found.Status, Issuer: found.Issuer, Problem: d.Spec.HideKeysIn(found.Problem), Scopes: found.Scopes, Registers: found.Registers,
		Name: found.Name, MoreTools: found.MoreTools, ToolsProblem: d.Spec.HideKeysIn(found.ToolsProblem), ToolsStatus: found.ToolsStatus,
	}
	for _, t := range found.Tools {
		out.Tools = append(out.Tools, wire.DiscoveredTool(t))
	}
	return &out, nil
}
