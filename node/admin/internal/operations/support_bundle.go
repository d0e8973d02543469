package operations

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/bundle"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type bundleOutput struct {
	ContentType string `header:"Content-Type"`
	Body        []byte
}

// serveGetBundle requires the role that may read the audit log, because the node's log names users.
func (a *API) serveGetBundle(ctx context.Context, _ *struct{}) (*bundleOutput, error) {
	var archive bytes.Buffer
	files, err := a.bundleFiles(ctx)
	if err == nil {
		err = bundle.Write(&archive, files)
	}
	return &bundleOutput{"application/gzip", archive.Bytes()}, err
}

// bundleFiles omits policies, agents, redactions and users, which describe people and their data.
func (a *API) bundleFiles(ctx context.Context) (map[string][]byte, error) {
	files, err := a.NodeFiles()
	if err != nil {
		return nil, err
	}
	v := a.Store.Read()
	var upstreams []*manifest.Upstream
	for u := range v.Upstreams() {
		d := resources.UpstreamDocument(v, u)
		d.Spec.PlainHeaders = map[string]string{} // a value may be a key, also one that is not recognized
		for name := range u.PlainHeaders {
			d.Spec.PlainHeaders[name] = raftfsm.Hidden
		}
		upstreams = append(upstreams, d)
	}
	for name, content := range map[string]any{
		"status.json": a.Cluster.Status(ctx), "nodes.json": a.Cluster.Members(ctx), "health.json": a.examine(ctx),
		"upstreams.json":         upstreams,
		"identityproviders.json": slices.Collect(manifest.KindIdentityProvider.Info().All(v)),
	} {
		files[name], err = json.MarshalIndent(content, "", "  ")
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}
