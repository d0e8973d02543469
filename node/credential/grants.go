package credential

import (
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// tokenGrant holds what differs between the grants of one raftfsm.Source: the token request, and the advice after a refusal.
type tokenGrant struct {
	// fetch makes the token request of a grant whose source is SourceServiceToken.
	fetch func(*Manager, context.Context, *raftfsm.Upstream) (got tokenclient.Response, issuer string, err error)
	// exchange makes the token requests of a grant whose source is SourceExchange.
	exchange func(*onBehalfRequest, context.Context) (tokenclient.Response, error)
	// audienceAdvice names the setting to change when the authorization server refuses the token's audience.
	audienceAdvice func(*raftfsm.Upstream) string
	// refusalAdvice, if set, is the advice after every refusal, whatever its OAuth error code.
	refusalAdvice func(*raftfsm.Upstream) string
}

// tokenGrants has a row for each grant that asks a server for tokens. The requests of authorization_code are made in callback.go and in
// package refresh.
var tokenGrants = map[raftfsm.Grant]tokenGrant{
	raftfsm.GrantClientCredentials: {fetch: (*Manager).clientCredentials, audienceAdvice: adviseResource},
	raftfsm.GrantAWSSigV4:          {fetch: (*Manager).fetchFromCloud, refusalAdvice: cloud.Advice},
	raftfsm.GrantGoogleIDToken:     {fetch: (*Manager).fetchFromCloud, refusalAdvice: cloud.Advice},
	raftfsm.GrantAuthorizationCode: {audienceAdvice: adviseAuthorizeParams},
	raftfsm.GrantTokenExchange:     {exchange: (*onBehalfRequest).exchange, audienceAdvice: adviseAudience},
	raftfsm.GrantJWTBearerOBO:      {exchange: (*onBehalfRequest).exchangeJWTBearer, audienceAdvice: adviseProviderScope},
	raftfsm.GrantIDJAG:             {exchange: (*onBehalfRequest).redeemIDJAG, audienceAdvice: adviseAudience},
}

// fetchServiceToken requests the one token that all callers of an upstream use.
func (m *Manager) fetchServiceToken(ctx context.Context, u *raftfsm.Upstream) (got tokenclient.Response, issuer string, err error) {
	fetch := tokenGrants[u.Grant].fetch
	if fetch == nil {
		return tokenclient.Response{}, "", fmt.Errorf("%w: the grant %s obtains no token without a user", ErrNoCredential, u.Grant)
	}
	return fetch(m, ctx, u)
}
