package vault

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
)

var (
	// ErrDenied means that the token has expired, or that its policies do not cover the path.
	ErrDenied = errors.New("permission denied by Vault: check the node's token and its policies")
	// ErrNoEngine means that no secrets engine is mounted at a path, so that the secret does not exist.
	ErrNoEngine = errors.New("no secrets engine is mounted at the path")
)

// Read returns the string values of a secret in a KV engine of version 1 or 2. path is the API path, or the path that `vault kv get` takes.
// A secret that is missing or deleted has no values.
func (c *Client) Read(ctx context.Context, path string) (map[string]crypto.Secret, error) {
	path, err := c.apiPath(ctx, path)
	if err != nil {
		return nil, err
	}
	r, err := c.call(ctx, path, nil)
	if e, ok := errors.AsType[*Error](err); ok && e.native {
		switch {
		case e.status == http.StatusForbidden:
			return nil, fmt.Errorf("%w (reading %s, %w)", ErrDenied, path, e)
		case e.status != http.StatusNotFound:
		case strings.Contains(e.Error(), "no handler for route"):
			return nil, fmt.Errorf("%w (%w)", ErrNoEngine, e)
		case strings.Contains(e.Error(), "versioned K/V"):
			return nil, fmt.Errorf("write data/ after the mount, as in kv/data/NAME (%w)", e)
		default:
			return nil, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return r.values()
}

// apiPath inserts data/ after the mount of a KV engine of version 2, if path lacks it. It asks Vault for the mount as `vault kv get` does,
// which any token may do that has access to a path in the mount.
func (c *Client) apiPath(ctx context.Context, path string) (string, error) {
	if _, rest, _ := strings.Cut(path, "/"); strings.HasPrefix(rest, "data/") {
		return path, nil
	}
	r, err := c.call(ctx, "sys/internal/ui/mounts/"+path, nil)
	if e, ok := errors.AsType[*Error](err); ok && e.status < http.StatusInternalServerError {
		return path, nil // reading the path reports the reason
	}
	mount, _ := r.Data["path"].(string)
	options, _ := r.Data["options"].(map[string]any)
	// Vault names the mount without the namespaces with which the path may begin.
	namespace, rest, found := strings.Cut("/"+path, "/"+mount)
	if !found || mount == "" || options["version"] != "2" || strings.HasPrefix(rest, "data/") {
		return path, err
	}
	return (namespace + "/" + mount + "data/" + rest)[1:], nil
}

func (r response) values() (map[string]crypto.Secret, error) {
	if r.LeaseID != "" {
		return nil, errors.New("the path issues a dynamic secret at every read: use a path of a KV engine")
	}
	data := r.Data
	// Version 2 of the KV engine nests the values beside their metadata.
	if inner, ok := data["data"].(map[string]any); ok && data["metadata"] != nil {
		data = inner
	}
	values := map[string]crypto.Secret{}
	for key, value := range data {
		if text, ok := value.(string); ok {
			values[key] = crypto.SecretString(text)
		}
	}
	return values, nil
}
