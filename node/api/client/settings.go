package client

import (
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// RemovedSettings returns the names of the stored settings that the Cluster among documents omits, and would therefore remove.
func (c *Client) RemovedSettings(ctx context.Context, documents ...manifest.Resource) ([]string, error) {
	for _, r := range documents {
		wanted, isCluster := r.(*manifest.Cluster)
		if !isCluster {
			continue
		}
		found, _, err := c.Get(ctx, manifest.KindCluster, wanted.Metadata.Name)
		if err != nil && !IsNotFound(err) {
			return nil, fmt.Errorf("read the cluster's settings: %w", err)
		}
		if stored, exists := found.(*manifest.Cluster); exists {
			return stored.Spec.RemovedBy(wanted.Spec), nil
		}
	}
	return nil, nil
}
