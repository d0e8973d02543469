package provider

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const day = 24 * time.Hour

// workersOAuthProvider is the library behind the MCP servers of Sentry and Cloudflare. It accepts a refresh token any number of times
// until a newer one has been used, and refuses an older one without revoking the grant. So a refresh whose response was lost can always
// be repeated.
const workersOAuthProvider = "https://github.com/cloudflare/workers-oauth-provider/blob/main/src/oauth-provider.ts"

// entry is a profile and the URLs to which it applies.
type entry struct {
	where   urlPattern
	profile Profile
}

// withStandardErrors returns the profile with the standard error responses added.
func (e entry) withStandardErrors() Profile {
	p := e.profile
	standard := Default()
	p.InvalidToken = slices.Concat(p.InvalidToken, standard.InvalidToken)
	p.InvalidClient = slices.Concat(p.InvalidClient, standard.InvalidClient)
	return p
}

const (
	basic = raftfsm.ClientSecretBasic
	post  = raftfsm.ClientSecretPost
	jwt   = raftfsm.PrivateKeyJWT
	none  = raftfsm.ClientAuthNone
)

// unauthorized matches the response of Auth0, and of services built on Auth0, to a wrong client secret. That response has the error code
// access_denied, so only its description identifies it.
func unauthorized() ErrorPattern {
	return ErrorPattern{Member: "error_description", Value: "Unauthorized"}
}

// shipped returns the built-in profiles. A field is left unset if the provider does not document that behaviour.
var shipped = sync.OnceValue(func() []entry { return slices.Concat(identityProviders(), services()) })

func identityProviders() []entry {
	return []entry{
		{urlPattern{hosts: []string{".okta.com", ".oktapreview.com", ".okta-emea.com"}}, Profile{
			Name: "okta",
			Sources: []string{
				"https://developer.okta.com/docs/guides/refresh-tokens/main/", "https://developer.okta.com/docs/reference/rl2-limits/",
				"https://github.com/facile-it/php-openid-client/pull/25",
			},
			Reuse: raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting: "Use `non-rotating` if the app's token rotation is STATIC. " +
				"Otherwise set `reuse.grace` to Okta's rotation leeway (30s by default).",
			KeepsOldRefreshToken: true,
			ClientAuth:           []raftfsm.ClientAuth{basic, post, jwt, none},
			EndpointAudience:     true,
			Limits:               Limits{PerUserPerSecond: 4},
		}},
		{urlPattern{hosts: []string{".auth0.com"}}, Profile{
			Name: "auth0",
			Sources: []string{
				"https://auth0.com/docs/secure/tokens/refresh-tokens/configure-refresh-token-rotation",
				"https://auth0.com/docs/secure/tokens/refresh-tokens",
				"https://github.com/auth0/laravel-auth0/issues/42",
			},
			Reuse: raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting: "Use `non-rotating` if the application's refresh token rotation is off. " +
				"Otherwise set `reuse.grace` to Auth0's overlap period (0 by default).",
			KeepsOldRefreshToken: true,
			InvalidClient:        []ErrorPattern{unauthorized()},
			Limits:               Limits{TokensPerUser: 200},
		}},
		{urlPattern{hosts: []string{
			"login.microsoftonline.com", "login.microsoftonline.us", "login.partner.microsoftonline.cn", "login.microsoft.com", "login.windows.net",
			"sts.windows.net", ".ciamlogin.com",
		}}, Profile{
			Name: "entra",
			Sources: []string{
				"https://learn.microsoft.com/entra/identity-platform/refresh-tokens",
				"https://learn.microsoft.com/entra/identity-platform/reference-error-codes",
				"https://learn.microsoft.com/entra/identity-platform/certificate-credentials",
			},
			// Most grants last for 90 idle days, but those of single-page apps and of email passcodes for one.
			IdleLimit:            day,
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseOverlapping},
			KeepsOldRefreshToken: true,
			// Entra sends this code when the user must sign in again with a second factor.
			InvalidToken:     []ErrorPattern{{Value: "interaction_required"}},
			ClientAuth:       []raftfsm.ClientAuth{post, basic, jwt},
			UnadvertisedPKCE: true,
			OmitResource:     true,
			ScopesNameAPI:    true,

			EndpointAudience: true,
			// With prompt=consent, Entra rejects users for whom an administrator has already consented.
			OfflineWithoutConsent: true,
		}},
		{urlPattern{hosts: []string{"accounts.google.com", "oauth2.googleapis.com"}}, Profile{
			Name: "google",
			Sources: []string{
				"https://developers.google.com/identity/protocols/oauth2", "https://developers.google.com/identity/protocols/oauth2/web-server",
			},
			AlreadyRevoked:       []ErrorPattern{{Status: http.StatusBadRequest, Value: "invalid_token"}},
			RevokesProject:       true,
			IdleLimit:            180 * day,
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating},
			KeepsOldRefreshToken: true,
			InvalidClient:        []ErrorPattern{{Value: "deleted_client"}}, // a deleted client can be restored for 30 days
			ClientAuth:           []raftfsm.ClientAuth{post, basic},
			Limits:               Limits{TokensPerUser: 100},
		}},
		{urlPattern{hosts: []string{"auth.pingone.*", "auth.pingone.com.au"}}, Profile{
			Name:    "pingone",
			Sources: []string{"https://registry.terraform.io/providers/pingidentity/pingone/latest/docs/resources/application"},
			Reuse:   raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting: "Use `non-rotating` if the application's refresh token rolling is off. " +
				"Otherwise set `reuse.grace` to the rolling grace period (0 by default).",
			KeepsOldRefreshToken: true,
		}},
		{urlPattern{hosts: []string{
			"cognito-idp.*.amazonaws.com", "issuer-cognito-idp.*.amazonaws.com", "cognito-idp.*.amazonaws.com.cn", ".auth.*.amazoncognito.com",
		}}, Profile{
			Name: "cognito",
			Sources: []string{
				"https://docs.aws.amazon.com/cognito-user-identity-pools/latest/APIReference/API_RefreshTokenRotationType.html",
				"https://docs.aws.amazon.com/cognito-user-identity-pools/latest/APIReference/API_IssuerConfigurationType.html",
				"https://docs.aws.amazon.com/cognito/latest/developerguide/token-revocation.html",
			},
			RevokesSingly: true,
			Reuse:         raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting: "Use `non-rotating` if the app client's `RefreshTokenRotation` is DISABLED. " +
				"Otherwise set `reuse.grace` to `RetryGracePeriodSeconds`.",
			KeepsOldRefreshToken: true,
			UnadvertisedPKCE:     true,
		}},
		{urlPattern{tokenPath: "/protocol/openid-connect/token"}, Profile{
			Name: "keycloak",
			Sources: []string{
				"https://www.keycloak.org/docs/latest/server_admin/#_timeouts",
				"https://github.com/keycloak/keycloak/blob/main/services/src/main/java/org/keycloak/authentication/AuthenticationProcessor.java",
			},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting:         "Use `overlapping` if the realm setting **Revoke Refresh Token** is off (the default).",
			KeepsOldRefreshToken: true,
			// Keycloak sends this code when the user has withdrawn consent.
			InvalidToken: []ErrorPattern{{Status: http.StatusBadRequest, Value: "invalid_scope"}},
		}},
		{urlPattern{tokenPath: "/as/token.oauth2"}, Profile{
			Name: "pingfederate",
			Sources: []string{
				"https://registry.terraform.io/providers/pingidentity/pingfederate/latest/docs/resources/oauth_server_settings",
			},
			Reuse: raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting: "Use `non-rotating` if **Roll refresh token values** is off. " +
				"Otherwise set `reuse.grace` to the rolling grace period (0 by default).",
			KeepsOldRefreshToken: true,
		}},
	}
}

// services returns the profiles of providers other than identity providers. Providers that always rotate refresh tokens leave
// Profile.KeepsOldRefreshToken unset, because their old refresh token is spent even if the response has no new one.
func services() []entry {
	return []entry{
		{urlPattern{hosts: []string{"github.com", ".ghe.com"}}, Profile{
			Name: "github",
			Sources: []string{
				"https://docs.github.com/en/apps/creating-github-apps/authenticating-with-a-github-app/refreshing-user-access-tokens",
				"https://docs.github.com/en/apps/oauth-apps/maintaining-oauth-apps/troubleshooting-oauth-app-access-token-request-errors",
				"https://docs.github.com/en/authentication/keeping-your-account-and-data-secure/token-expiration-and-revocation",
			},
			Reuse:         raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			IdleLimit:     180 * day,
			InvalidToken:  []ErrorPattern{{Value: "bad_refresh_token"}, {Value: "bad_verification_code"}},
			InvalidClient: []ErrorPattern{{Value: "incorrect_client_credentials"}},
			CommaScopes:   true,
			ClientAuth:    []raftfsm.ClientAuth{post},
			Limits:        Limits{TokensPerUser: 10},
		}},
		{urlPattern{hosts: []string{"gitlab.com"}}, Profile{
			Name:            "gitlab",
			Sources:         []string{"https://docs.gitlab.com/api/oauth2/"},
			Reuse:           raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ClientAuth:      []raftfsm.ClientAuth{post},
			RefreshRedirect: true,
		}},
		{urlPattern{hosts: []string{"slack.com", ".slack.com"}}, Profile{
			Name: "slack",
			Sources: []string{
				"https://docs.slack.dev/authentication/using-token-rotation", "https://docs.slack.dev/reference/methods/oauth.v2.access",
			},
			// Third parties report that two refresh tokens can be valid at once, but Slack does not document it.
			Reuse:         raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			RefusedEarly:  []ErrorPattern{{Value: "ratelimited"}},
			InvalidToken:  []ErrorPattern{{Value: "invalid_refresh_token"}, {Value: "invalid_code"}},
			InvalidClient: []ErrorPattern{{Value: "bad_client_secret"}, {Value: "invalid_client_id"}},
			CommaScopes:   true,
			TokenTypes:    []string{"bot", "user"},
			UserTokens:    "authed_user",
			ClientAuth:    []raftfsm.ClientAuth{basic, post},
		}},
		{urlPattern{hosts: []string{"auth.atlassian.com"}}, Profile{
			Name: "atlassian",
			Sources: []string{
				"https://developer.atlassian.com/cloud/oauth/getting-started/refresh-tokens/", "https://github.com/ParabolInc/parabol/issues/11849",
				"https://mrrefactoring.github.io/jira.js/api/functions/index.isReauthorizationRequired.html",
				"https://community.developer.atlassian.com/t/updated-31-january-2022-action-required-deprecating-persistent-refresh-tokens/54172",
			},
			AgeLimit: 365 * day,
			Reuse:    raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 10 * time.Minute},
			// The second pattern is undocumented. Atlassian sends it for spent tokens, with "refresh_token is invalid".
			InvalidToken: []ErrorPattern{
				{Status: http.StatusForbidden, Member: "error_description", Value: "Unknown or invalid refresh token."},
				{Status: http.StatusForbidden, Value: "unauthorized_client"},
			},
			InvalidClient: []ErrorPattern{unauthorized()},
			ClientAuth:    []raftfsm.ClientAuth{post},
		}},
		{urlPattern{hosts: []string{"login.salesforce.com", "test.salesforce.com", ".my.salesforce.com"}}, Profile{
			Name: "salesforce",
			Sources: []string{
				"https://help.salesforce.com/s/articleView?id=xcloud.remoteaccess_oauth_refresh_token_flow.htm",
				"https://help.salesforce.com/s/articleView?id=sf.remoteaccess_oauth_flow_errors.htm",
			},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting:         "Use `non-rotating` if the app's refresh token rotation is off (the default).",
			KeepsOldRefreshToken: true,
			InvalidClient:        []ErrorPattern{{Value: "invalid_client_id"}},
			Limits:               Limits{TokensPerUser: 5},
		}},
		{urlPattern{hosts: []string{"api.notion.com"}}, Profile{
			Name:    "notion",
			Sources: []string{"https://developers.notion.com/docs/authorization", "https://developers.notion.com/reference/refresh-a-token"},
			// each refresh returns a new refresh token, and whether the old one stays valid is undocumented
			Reuse:       raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ClientAuth:  []raftfsm.ClientAuth{basic},
			JSONRequest: true,
		}},
		{urlPattern{hosts: []string{"mcp.notion.com"}}, Profile{
			Name: "notion-mcp",
			Sources: []string{
				"https://github.com/makenotion/notion-cookbook/blob/main/docs/mcp-client-integration.md",
				"https://developers.notion.com/guides/mcp/build-mcp-client",
			},
			AgeLimit: 180 * day,
			// Notion documents two valid refresh tokens, but third parties report that reuse revokes the grant.
			Reuse:      raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ClientAuth: []raftfsm.ClientAuth{none},
		}},
		{urlPattern{hosts: []string{"linear.app", "api.linear.app"}}, Profile{
			Name:        "linear",
			Sources:     []string{"https://linear.app/developers/oauth-2-0-authentication"},
			Reuse:       raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 30 * time.Minute},
			CommaScopes: true,
		}},
		{urlPattern{hosts: []string{"app.hubspot.com", "api.hubspot.com", "api.hubapi.com"}}, Profile{
			Name:                 "hubspot",
			Sources:              []string{"https://developers.hubspot.com/docs/api-reference/auth-oauth-v1/guide"},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating},
			KeepsOldRefreshToken: true,
			InvalidToken:         []ErrorPattern{{Status: http.StatusBadRequest, Member: "status", Value: "BAD_REFRESH_TOKEN"}},
			ClientAuth:           []raftfsm.ClientAuth{post},
		}},
		{urlPattern{hosts: []string{"zoom.us"}}, Profile{
			Name: "zoom",
			Sources: []string{
				"https://developers.zoom.us/docs/integrations/oauth/", "https://developers.zoom.us/docs/integrations/oauth-error-messages/",
				"https://github.com/raycast/extensions/issues/10896",
			},
			Reuse: raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			// The error code varies between invalid_grant and invalid_request.
			InvalidToken: []ErrorPattern{{Member: "reason", Value: "Invalid Token!"}},
			ClientAuth:   []raftfsm.ClientAuth{basic},
		}},
		{urlPattern{hosts: []string{"www.dropbox.com", "api.dropbox.com", "api.dropboxapi.com"}}, Profile{
			Name:                 "dropbox",
			Sources:              []string{"https://dropbox.tech/developers/using-oauth-2-0-with-offline-access"},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating},
			KeepsOldRefreshToken: true,
		}},
		{urlPattern{hosts: []string{"account.box.com", "api.box.com"}}, Profile{
			Name:       "box",
			Sources:    []string{"https://developer.box.com/guides/authentication/tokens/refresh/"},
			IdleLimit:  60 * day,
			Reuse:      raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ClientAuth: []raftfsm.ClientAuth{post},
		}},
		{urlPattern{hosts: []string{"app.asana.com"}}, Profile{
			Name:    "asana",
			Sources: []string{"https://developers.asana.com/docs/oauth"},
			// assume single-use refresh tokens: only third parties report that they stay valid
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			KeepsOldRefreshToken: true,
		}},
		{urlPattern{hosts: []string{"marketplace.stripe.com", "api.stripe.com"}}, Profile{
			Name:         "stripe",
			Sources:      []string{"https://docs.stripe.com/stripe-apps/api-authentication/oauth"},
			Reuse:        raftfsm.Reuse{Rule: raftfsm.ReuseStrict}, // assume single-use refresh tokens: the provider does not document reuse
			ClientAuth:   []raftfsm.ClientAuth{basic},
			SecretAsUser: true,
		}},
		{urlPattern{hosts: []string{"www.figma.com", "api.figma.com"}}, Profile{
			Name:                 "figma",
			Sources:              []string{"https://developers.figma.com/docs/rest-api/authentication/", "https://arcticjs.dev/providers/figma"},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating},
			KeepsOldRefreshToken: true,
			ClientAuth:           []raftfsm.ClientAuth{basic},
			// The token is the only parameter of a refresh, so a 400 rejects the token.
			InvalidToken:  []ErrorPattern{{Status: http.StatusBadRequest}},
			RefreshURL:    "https://api.figma.com/v1/oauth/refresh",
			OmitGrantType: true,
			Limits:        Limits{TokensPerUser: 1},
		}},
		{urlPattern{hosts: []string{"sentry.io"}}, Profile{
			Name: "sentry",
			Sources: []string{
				"https://docs.sentry.io/api/auth/", "https://github.com/getsentry/sentry/blob/master/src/sentry/web/frontend/oauth_token.py",
			},
			Reuse:      raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ClientAuth: []raftfsm.ClientAuth{post},
		}},
		{urlPattern{hosts: []string{"mcp.sentry.dev"}}, Profile{
			Name: "sentry-mcp",
			Sources: []string{
				"https://github.com/getsentry/sentry-mcp/blob/main/packages/mcp-cloudflare/src/server/index.ts", workersOAuthProvider,
			},
			AgeLimit:             30 * day,
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseOverlapping},
			KeepsOldRefreshToken: true,
		}},
		{urlPattern{hosts: []string{"discord.com"}}, Profile{
			Name:       "discord",
			Sources:    []string{"https://docs.discord.com/developers/topics/oauth2"},
			Reuse:      raftfsm.Reuse{Rule: raftfsm.ReuseStrict}, // assume single-use refresh tokens: the provider does not document reuse
			ClientAuth: []raftfsm.ClientAuth{basic, post},
		}},
		{urlPattern{hosts: []string{"app.intercom.com", "api.intercom.io", "api.*.intercom.io"}}, Profile{
			Name:    "intercom", // Intercom issues no refresh tokens, so it needs no reuse rule
			Sources: []string{"https://developers.intercom.com/docs/build-an-integration/learn-more/authentication"},
			Reuse:   raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
		}},
		{urlPattern{hosts: []string{"dash.cloudflare.com"}}, Profile{
			Name:                 "cloudflare",
			Sources:              []string{"https://developers.cloudflare.com/fundamentals/oauth/"},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict}, // assume single-use refresh tokens: the provider does not document reuse
			KeepsOldRefreshToken: true,
			ClientAuth:           []raftfsm.ClientAuth{basic, post},
		}},
		{urlPattern{hosts: []string{"mcp.cloudflare.com", "*.mcp.cloudflare.com"}}, Profile{
			Name: "cloudflare-mcp",
			Sources: []string{
				"https://github.com/cloudflare/mcp-server-cloudflare/blob/main/packages/mcp-common/src/oauth-router.ts",
				"https://github.com/cloudflare/mcp/blob/main/src/index.ts", workersOAuthProvider,
			},
			AgeLimit:             30 * day, // the servers at subdomains set this age, and it is the library's default
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseOverlapping},
			KeepsOldRefreshToken: true,
		}},
		{urlPattern{hosts: []string{".snowflakecomputing.com"}}, Profile{
			Name: "snowflake",
			Sources: []string{
				"https://docs.snowflake.com/en/user-guide/single-use-refresh-tokens", "https://docs.snowflake.com/en/user-guide/oauth-custom",
			},
			PlainBasic:           true,
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting:         "Use `non-rotating` if the integration's `OAUTH_SINGLE_USE_REFRESH_TOKENS_REQUIRED` is off (the default).",
			KeepsOldRefreshToken: true,
			ClientAuth:           []raftfsm.ClientAuth{basic},
		}},
		{urlPattern{hosts: []string{".cloud.databricks.com", ".azuredatabricks.net", ".gcp.databricks.com"}}, Profile{
			Name:                 "databricks",
			Sources:              []string{"https://docs.databricks.com/aws/en/integrations/single-use-tokens"},
			Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
			ReuseSetting:         "Use `non-rotating` if the integration's `enable_single_use_refresh_tokens` is off.",
			KeepsOldRefreshToken: true,
			ClientAuth:           []raftfsm.ClientAuth{basic, none},
		}},
	}
}
