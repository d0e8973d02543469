package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// AdminAudience returns the audience that a workload's token needs in order to administer the gateway at a public URL.
func AdminAudience(publicURL string) string { return publicURL + wire.AdminAudiencePath }

// HasAdminAudience reports whether a token is a JWT that says it is meant for the admin API of some gateway. It verifies nothing.
func HasAdminAudience(token crypto.Secret) bool {
	parsed, err := jwt.ParseSigned(token.ExposeString(), []jose.SignatureAlgorithm{
		jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	})
	var claims jwt.Claims
	if err != nil || parsed.UnsafeClaimsWithoutVerification(&claims) != nil {
		return false
	}
	return len(claims.Audience) == 1 && strings.HasSuffix(claims.Audience[0], wire.AdminAudiencePath)
}

// TradeWorkloadToken trades the client's token, which a platform has issued to a job or pod, and returns a client that has the resulting
// admin token. While the node limits the rate of trades, it waits until ctx ends.
func (c *Client) TradeWorkloadToken(ctx context.Context) (*Client, error) {
	trade := request{method: http.MethodPost, path: wire.PathLogin}
	backoff := retry.Backoff{Min: time.Second, Max: 4 * time.Second}
	issued, err := fetch[wire.IssuedAdminToken](ctx, c, trade)
	for hasStatus(err, http.StatusTooManyRequests) && backoff.Wait(ctx) == nil {
		issued, err = fetch[wire.IssuedAdminToken](ctx, c, trade)
	}
	if hasStatus(err, http.StatusBadRequest) { // older releases require a body
		return nil, errors.New("the leader's release gives workloads no admin roles: upgrade the cluster, or use an admin token (spa_...)")
	}
	if err != nil {
		return nil, err
	}
	traded := *c
	traded.token = crypto.SecretString(issued.Text)
	// This request makes the node catch up with the leader. A node forwards a large change only for a token that it knows.
	if _, err := traded.Self(ctx); err != nil {
		return nil, err
	}
	return &traded, nil
}
