package peer

import (
	"context"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// documents is YAML text with resources.
type documents struct{ strings.Builder }

// add appends a resource. spec is a format for the members of its spec.
func (d *documents) add(kind, name, spec string, args ...any) {
	fmt.Fprintf(d, "---\n{apiVersion: sallyport/v1, kind: %s, metadata: {name: %s}, spec: {%s}}\n", kind, name, fmt.Sprintf(spec, args...))
}

func (g *Gateway) apply(ctx context.Context, text string) error {
	parsed, err := manifest.ParseYAML("bench.yaml", []byte(text))
	if err != nil {
		return err
	}
	for _, d := range parsed {
		if _, err := g.Admin.Put(ctx, d.Resource, client.PutOptions{}); err != nil {
			return err
		}
	}
	return nil
}
