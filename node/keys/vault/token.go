package vault

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	minCheckInterval, maxCheckInterval = time.Second, 30 * time.Second
	// expiryNotice is the longest notice that operators get of the end of a token that cannot be renewed.
	expiryNotice = 7 * 24 * time.Hour
)

// lease describes the lifetime of the node's token.
type lease struct {
	left, granted time.Duration // both are 0 if the token does not expire
	renewable     bool
}

// KeepToken renews the node's token and reports the condition vault/token, until ctx ends. If Vault is not configured, there is a condition
// only while isNeeded returns true.
func (c *Client) KeepToken(ctx context.Context, conditions *health.Registry, isNeeded func() bool) {
	if c.err != nil {
		conditions.Watch(func() []health.Condition {
			if !isNeeded() {
				return nil
			}
			return []health.Condition{{
				Kind: health.Vault, Subject: "token", State: health.Failing, Message: "this node cannot read secrets from Vault: " + c.err.Error(),
				Remedy: "Set the VAULT_* variables on every voter, and restart it.",
			}}
		})
		health.ReportJob(ctx, nil)
		return
	}
	check, backoff := conditions.Check(health.Vault, "token"), retry.Backoff{Min: minCheckInterval, Max: maxCheckInterval}
	for {
		l, err := c.renewIfDue(ctx)
		if ctx.Err() != nil {
			return
		}
		c.reportToken(check, l, err)
		health.ReportJob(ctx, nil)
		wait := maxCheckInterval
		if err != nil {
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		if l.left > 0 {
			wait = min(wait, max(l.left/4, minCheckInterval))
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// renewIfDue looks the token up, and renews it once a third of its lifetime has passed. Vault's default policy permits both.
func (c *Client) renewIfDue(ctx context.Context) (l lease, err error) {
	r, err := c.call(ctx, "auth/token/lookup-self", nil)
	if err != nil {
		return l, err
	}
	seconds := func(field string) time.Duration {
		n, _ := r.Data[field].(float64)
		return time.Duration(n) * time.Second
	}
	l.left, l.granted = seconds("ttl"), seconds("creation_ttl")
	l.renewable, _ = r.Data["renewable"].(bool)
	if !l.renewable || l.left > l.granted*2/3 || c.auth.role != "" { // with a role, the client logs in again instead
		return l, nil
	}
	if r, err = c.call(ctx, "auth/token/renew-self", map[string]any{}); err != nil {
		return l, fmt.Errorf("renew the token: %w", err)
	}
	l.left = time.Duration(r.Auth.Seconds) * time.Second // less than granted if the token nears its maximum lifetime
	return l, nil
}

func (c *Client) reportToken(check health.Check, l lease, err error) {
	const replace = "Give the node a new token. A periodic token (vault token create -period=24h) can be renewed without end."
	e, answered := errors.AsType[*Error](err)
	denied := answered && e.status == http.StatusForbidden
	switch {
	case denied && (strings.Contains(e.Error(), "invalid token") || strings.Contains(e.Error(), "bad token")):
		check.Fail("the node's Vault token has expired or was revoked: "+err.Error(), replace)
	case denied: // older servers give the same response for an expired token and for a missing permission
		check.Warn("the node's Vault token has expired, or may not look up and renew itself: "+err.Error(),
			"Check the token with `vault token lookup`. It needs Vault's default policy.")
	case answered && e.native && e.status == http.StatusNotFound:
		check.Unknown("the node cannot look up its Vault token: "+err.Error(), "Let a proxy in front of Vault pass auth/token/lookup-self.")
	case err != nil:
		check.Fail("the node cannot use Vault at "+c.address+": "+err.Error(), "Check that Vault is up and unsealed, and the VAULT_* variables.")
	case !c.auth.static.Empty() && l.granted > 0 && l.left < min(l.granted/3, expiryNotice): // other tokens are replaced in time
		check.Warn(fmt.Sprintf("VAULT_TOKEN expires in %s and cannot be renewed beyond that", l.left), replace)
	default:
		check.OK()
	}
}
