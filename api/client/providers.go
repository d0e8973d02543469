package client

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// DiscoverIssuer tests whether users could sign in at an issuer.
func (c *Client) DiscoverIssuer(ctx context.Context, r wire.IssuerRequest) (wire.IssuerDiscovery, error) {
	return post[wire.IssuerDiscovery](ctx, c, wire.PathIssuerDiscovery, r)
}

// LatestSignIns returns the users of an identity provider who signed in last.
func (c *Client) LatestSignIns(ctx context.Context, provider string) ([]*wire.User, error) {
	list, err := get[wire.List[wire.User]](ctx, c, wire.PathSignIns, url.Values{"identityProvider": {provider}})
	return list.Items, err
}

// IssuerProblems returns why the node cannot use the issuers of these identity providers, by name. A node fetches a provider's keys
// whenever the provider changes, so this only waits for that result, and causes no request to any issuer.
func (c *Client) IssuerProblems(ctx context.Context, providers []string, patience time.Duration) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	problems, pending := map[string]string{}, slices.Clone(providers)
	reason := fmt.Sprintf("there was no result within %s", patience)
	for backoff := (retry.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}); len(pending) > 0; {
		// A follower that lags would otherwise report on the provider's previous issuer.
		status, err := get[wire.Status](ctx, c, "/v1/status", url.Values{"consistency": {"linearizable"}})
		if err != nil && ctx.Err() == nil {
			reason = err.Error()
			break
		}
		pending = slices.DeleteFunc(pending, func(name string) bool {
			keys := IssuerCondition(status, name)
			if keys.NeedsAttention() {
				problems[name] = fmt.Sprintf("%s. %s", keys.Message, keys.Remedy)
			}
			return keys.State != health.Unknown
		})
		if len(pending) > 0 && backoff.Wait(ctx) != nil {
			break
		}
	}
	for _, name := range pending {
		problems[name] = fmt.Sprintf("the node may be unable to reach the issuer (%s). Run `sallyport doctor` to find out.", reason)
	}
	return problems
}

// IssuerCondition returns the result of a node's last attempt to fetch an identity provider's metadata and keys.
func IssuerCondition(node wire.Status, provider string) health.Condition {
	for _, c := range node.Conditions {
		if c.Kind == health.IdentityProvider && c.Subject == provider+"/"+wire.PartKeys {
			return c
		}
	}
	return health.Condition{State: health.Unknown}
}
