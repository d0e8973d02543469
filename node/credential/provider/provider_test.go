package provider

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOAuthProviderProfileMatchesOnlyThatProvidersURLs(t *testing.T) {
	for name, test := range map[string]struct{ issuer, tokenURL, want string }{
		"nothing":                          {"", "", "default"},
		"an unknown server":                {"https://login.example", "https://login.example/token", "default"},
		"by issuer":                        {"https://accounts.google.com", "", "google"},
		"by token endpoint":                {"", "https://oauth2.googleapis.com/token", "google"},
		"by both":                          {"https://accounts.google.com", "https://oauth2.googleapis.com/token", "google"},
		"an issuer with another's token":   {"https://accounts.google.com", "https://auth.atlassian.com/oauth/token", "default"},
		"a token endpoint lent to another": {"https://evil.example", "https://oauth2.googleapis.com/token", "default"},
		"an issuer lent to another":        {"https://accounts.google.com", "https://evil.example/token", "default"},
		"exact hosts have no subdomains":   {"", "https://evil.accounts.google.com/token", "default"},
		"a host in the path":               {"", "https://evil.example/accounts.google.com", "default"},
		"a host as user":                   {"", "https://accounts.google.com@evil.example/", "default"},
		"a user at the host":               {"", "https://user@accounts.google.com/", "default"},
		"another port":                     {"", "https://accounts.google.com:8443/token", "default"},
		"the usual port":                   {"", "https://accounts.google.com:443/token", "google"},
		"plain http":                       {"", "http://oauth2.googleapis.com/token", "default"},
		"capitals":                         {"", "https://OAuth2.GoogleAPIs.com/token", "google"},
		"a subdomain":                      {"https://acme.okta.com/oauth2/default", "", "okta"},
		"the bare suffix":                  {"https://okta.com", "", "default"},
		"a suffix in a name":               {"https://notokta.com", "", "default"},
		"deep subdomains":                  {"", "https://acme--dev.sandbox.my.salesforce.com/services/oauth2/token", "salesforce"},
		"a label in the middle": {
			"https://cognito-idp.eu-west-1.amazonaws.com/pool", "https://acme.auth.eu-west-1.amazoncognito.com/oauth2/token", "cognito",
		},
		"the updated issuer of Cognito": {
			"https://issuer-cognito-idp.eu-west-1.amazonaws.com/pool", "https://acme.auth.eu-west-1.amazoncognito.com/oauth2/token", "cognito",
		},
		"two labels in the middle": {"https://cognito-idp.evil.s3.amazonaws.com", "", "default"},
		"an empty label":           {"https://cognito-idp..amazonaws.com", "", "default"},
		"a path of software": {
			"https://sso.example/realms/a", "https://sso.example/realms/a/protocol/openid-connect/token", "keycloak",
		},
		"a path without a host":    {"", "/protocol/openid-connect/token", "default"},
		"no URL":                   {"", "https://[::1", "default"},
		"the API of Notion":        {"", "https://api.notion.com/v1/oauth/token", "notion"},
		"the MCP server of Notion": {"https://mcp.notion.com", "https://mcp.notion.com/token", "notion-mcp"},
		"the API of Sentry":        {"https://sentry.io", "https://sentry.io/oauth/token/", "sentry"},
		"the MCP server of Sentry": {"https://mcp.sentry.dev", "https://mcp.sentry.dev/oauth/token", "sentry-mcp"},
		"the API of Cloudflare":    {"", "https://dash.cloudflare.com/oauth2/token", "cloudflare"},
		"Cloudflare's MCP server":  {"https://mcp.cloudflare.com", "https://mcp.cloudflare.com/token", "cloudflare-mcp"},
		"one for a single product": {"https://radar.mcp.cloudflare.com", "https://radar.mcp.cloudflare.com/token", "cloudflare-mcp"},
		"a customer's Worker":      {"https://mcp.acme.workers.dev", "https://mcp.acme.workers.dev/token", "default"},
		"another server of Linear": {"https://mcp.linear.app", "https://mcp.linear.app/token", "default"},
		"Entra": {
			"https://login.microsoftonline.com/t/v2.0", "https://login.microsoftonline.com/t/oauth2/v2.0/token", "entra",
		},
	} {
		if got := For(test.issuer, test.tokenURL); got.Name != test.want {
			t.Errorf("%s: For(%q, %q) is %s, want %s", name, test.issuer, test.tokenURL, got.Name, test.want)
		}
	}
}

func TestProvidersHaveTheirDocumentedRefreshTokenReuseRule(t *testing.T) {
	// The default rule "strict" never sends a refresh token twice. A provider may have a laxer rule only if its documentation allows that
	// reuse for every customer.
	lax := map[string]string{
		"entra": "overlapping", "google": "non-rotating", "dropbox": "non-rotating", "hubspot": "non-rotating", "figma": "non-rotating",
		"atlassian": "grace: 10m", "linear": "grace: 30m", "sentry-mcp": "overlapping", "cloudflare-mcp": "overlapping",
	}
	for _, p := range append(Shipped(), Default()) {
		want, ok := lax[p.Name]
		if !ok {
			want = "strict"
		}
		if p.Reuse.String() != want {
			t.Errorf("%s: reuse is %s, want %s", p.Name, p.Reuse, want)
		}
	}
}

func TestProvidersHaveTheirDocumentedAgeLimit(t *testing.T) {
	limits := map[string]time.Duration{"sentry-mcp": 30 * day, "cloudflare-mcp": 30 * day, "notion-mcp": 180 * day, "atlassian": 365 * day}
	for _, p := range append(Shipped(), Default()) {
		if want := limits[p.Name]; p.AgeLimit != want {
			t.Errorf("%s: the age limit is %s, want %s", p.Name, p.AgeLimit, want)
		}
	}
}

func TestBuiltInOAuthProviderProfilesAreValid(t *testing.T) {
	names := map[string]bool{"default": true}
	for _, known := range shipped() {
		p := known.withStandardErrors()
		if p.Name == "" || names[p.Name] {
			t.Errorf("the profile name %q is empty or duplicated", p.Name)
		}
		names[p.Name] = true
		if len(p.Sources) == 0 {
			t.Errorf("profile %s cites no source", p.Name)
		}
		for _, source := range p.Sources {
			if u, err := url.Parse(source); err != nil || u.Scheme != "https" || u.Host == "" {
				t.Errorf("%s: source %q is no https URL", p.Name, source)
			}
		}
		if parsed, err := raftfsm.ParseReuse(p.Reuse.String()); err != nil || parsed != p.Reuse {
			t.Errorf("%s: reuse %+v is not a valid setting (err %v)", p.Name, p.Reuse, err)
		}
		if len(known.where.hosts) == 0 && known.where.tokenPath == "" {
			t.Errorf("profile %s matches neither a host nor a token path", p.Name)
		}
		if known.where.tokenPath != "" && (p.Reuse.Rule != raftfsm.ReuseStrict || len(p.RefusedEarly) > 0) {
			t.Errorf("profile %s is matched by path, which any server can use, so it must not be laxer than the default", p.Name)
		}
		if p.RefreshURL != "" && For("", p.RefreshURL).Name != p.Name {
			t.Errorf("profile %s is not selected for its own refresh URL", p.Name)
		}
		if v, _ := p.Classify(Reply{Status: 400, Members: map[string]string{"error": "invalid_grant"}}); v != InvalidToken {
			t.Errorf("profile %s classifies invalid_grant as %s, want InvalidToken", p.Name, v)
		}
	}
	if got := len(Shipped()); got != len(names)-1 {
		t.Errorf("Shipped lists %d profiles, want %d", got, len(names)-1)
	}
}

func TestTokenEndpointErrorsAreClassifiedForEachProvider(t *testing.T) {
	reply := func(status int, members map[string]string) Reply { return Reply{Status: status, Members: members} }
	text := func(pairs ...string) map[string]string {
		m := map[string]string{}
		for i := 0; i < len(pairs); i += 2 {
			m[pairs[i]] = pairs[i+1]
		}
		return m
	}
	const (
		okta, slack, github = "https://a.okta.com", "https://slack.com/api/oauth.v2.access", "https://github.com/login/oauth/access_token"
		atlassian, hubspot  = "https://auth.atlassian.com/oauth/token", "https://api.hubapi.com/oauth/v1/token"
		keycloak            = "https://sso.example/realms/a/protocol/openid-connect/token"
	)
	for name, test := range map[string]struct {
		tokenURL string
		reply    Reply
		verdict  Verdict
		code     string
	}{
		"invalid_grant":                  {"", reply(400, text("error", "invalid_grant")), InvalidToken, "invalid_grant"},
		"invalid_grant with 200":         {"", reply(200, text("error", "invalid_grant")), InvalidToken, "invalid_grant"},
		"invalid_grant with 500":         {"", reply(500, text("error", "invalid_grant")), UnknownEffect, "invalid_grant"},
		"invalid_client":                 {"", reply(401, text("error", "invalid_client")), InvalidClient, "invalid_client"},
		"unauthorized_client with 401":   {"", reply(401, text("error", "unauthorized_client")), InvalidClient, "unauthorized_client"},
		"unauthorized_client with 400":   {"", reply(400, text("error", "unauthorized_client")), UnknownEffect, "unauthorized_client"},
		"invalid_client with 503":        {"", reply(503, text("error", "invalid_client")), UnknownEffect, "invalid_client"},
		"invalid_request":                {"", reply(400, text("error", "invalid_request")), UnknownEffect, "invalid_request"},
		"429 of an unknown server":       {"", reply(429, nil), RefusedEarly, ""},
		"503 of an unknown server":       {"", reply(503, nil), UnknownEffect, ""},
		"slow_down of an unknown server": {"", reply(400, text("error", "slow_down")), UnknownEffect, "slow_down"},
		"free text as code":              {"", reply(400, text("error", "token rt-secret is unknown")), UnknownEffect, ""},
		"no members":                     {"", reply(400, nil), UnknownEffect, ""},
		"429 of Okta":                    {okta, reply(429, text("errorCode", "E0000047")), RefusedEarly, ""},
		"429 that says invalid_grant":    {okta, reply(429, text("error", "invalid_grant")), RefusedEarly, "invalid_grant"},
		"invalid_refresh_token of Slack": {
			slack, reply(200, text("ok", "false", "error", "invalid_refresh_token")), InvalidToken, "invalid_refresh_token",
		},
		"fatal_error of Slack":        {slack, reply(200, text("ok", "false", "error", "fatal_error")), UnknownEffect, ""},
		"ratelimited of Slack":        {slack, reply(200, text("ok", "false", "error", "ratelimited")), RefusedEarly, "ratelimited"},
		"another provider's code":     {okta, reply(400, text("error", "invalid_refresh_token")), UnknownEffect, ""},
		"bad_refresh_token of GitHub": {github, reply(200, text("error", "bad_refresh_token")), InvalidToken, "bad_refresh_token"},
		"wrong secret at GitHub": {
			github, reply(200, text("error", "incorrect_client_credentials")), InvalidClient, "incorrect_client_credentials",
		},
		"403 of Atlassian": {
			atlassian,
			reply(403, text("error", "x", "error_description", "Unknown or invalid refresh token.")),
			InvalidToken,
			"Unknown or invalid refresh token.",
		},
		"403 invalid_grant of Atlassian": {atlassian, reply(403, text("error", "invalid_grant")), InvalidToken, "invalid_grant"},
		"access_denied of Atlassian":     {atlassian, reply(401, text("error", "access_denied")), UnknownEffect, "access_denied"},
		"wrong secret at Atlassian": {
			atlassian, reply(401, text("error", "access_denied", "error_description", "Unauthorized")), InvalidClient, "access_denied",
		},
		"a spent token at Atlassian": {atlassian, reply(403, text("error", "unauthorized_client")), InvalidToken, "unauthorized_client"},
		"a wrong secret at Figma": {
			"https://api.figma.com/v1/oauth/token", reply(400, text("error", "invalid_client")), InvalidClient, "invalid_client",
		},
		"BAD_REFRESH_TOKEN of HubSpot":     {hubspot, reply(400, text("status", "BAD_REFRESH_TOKEN")), InvalidToken, "BAD_REFRESH_TOKEN"},
		"BAD_REFRESH_TOKEN of HubSpot,500": {hubspot, reply(500, text("status", "BAD_REFRESH_TOKEN")), UnknownEffect, "BAD_REFRESH_TOKEN"},
		"withdrawn consent at Keycloak":    {keycloak, reply(400, text("error", "invalid_scope")), InvalidToken, "invalid_scope"},
		"invalid_scope elsewhere":          {"", reply(400, text("error", "invalid_scope")), UnknownEffect, "invalid_scope"},
	} {
		verdict, code := For("", test.tokenURL).Classify(test.reply)
		if verdict != test.verdict || code != test.code {
			t.Errorf("%s: %s, %q, want %s, %q", name, verdict, code, test.verdict, test.code)
		}
	}
}

func TestProviderProfilesRecordDeviationsFromStandardOAuth(t *testing.T) {
	figma := For("", "https://api.figma.com/v1/oauth/token")
	if figma.RefreshURL != "https://api.figma.com/v1/oauth/refresh" || !figma.OmitGrantType {
		t.Errorf("Figma: RefreshURL = %q, OmitGrantType = %v, want its refresh endpoint and true", figma.RefreshURL, figma.OmitGrantType)
	}
	if notion := For("", "https://api.notion.com/v1/oauth/token"); !notion.JSONRequest || notion.ClientAuth[0] != raftfsm.ClientSecretBasic {
		t.Error("Notion wants JSON and HTTP Basic")
	}
	if entra := For("https://login.microsoftonline.com/t/v2.0", ""); !entra.UnadvertisedPKCE || !entra.OmitResource {
		t.Error("the Entra profile must set UnadvertisedPKCE and OmitResource")
	}
	// GitHub always rotates refresh tokens, so the old one is invalid even if the response has no new one.
	if For("", "https://github.com/login/oauth/access_token").KeepsOldRefreshToken || !Default().KeepsOldRefreshToken {
		t.Error("KeepsOldRefreshToken must be true by default and false for GitHub")
	}
}

func TestRefreshTokenReuseSettingOverridesTheProvidersDefault(t *testing.T) {
	for setting, want := range map[string]struct {
		reuse        raftfsm.Reuse
		keepsMissing bool
	}{
		"":             {raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: time.Hour}, false},
		"often":        {raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: time.Hour}, false},
		"strict":       {raftfsm.Reuse{Rule: raftfsm.ReuseStrict}, false},
		"grace: 30s":   {raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 30 * time.Second}, false},
		"non-rotating": {raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating}, true},
	} {
		got := Profile{Reuse: raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: time.Hour}}.WithReuse(setting)
		if got.Reuse != want.reuse || got.KeepsOldRefreshToken != want.keepsMissing {
			t.Errorf("reuse %q gives %s and KeepsOldRefreshToken %v, want %+v", setting, got.Reuse, got.KeepsOldRefreshToken, want)
		}
	}
}

func TestEachClassOfTokenEndpointErrorHasADescriptiveString(t *testing.T) {
	for v, want := range map[Verdict]string{
		UnknownEffect: "unknown", RefusedEarly: "before", InvalidToken: "no longer",
		InvalidClient: "client",
	} {
		if !strings.Contains(v.String(), want) {
			t.Errorf("the name of verdict %d = %q, want it to contain %q", v, v, want)
		}
	}
}

// The leader looks up the OAuth provider's profile several times for each token refresh, so the lookup has to be cheap.
func TestProviderLookupAllocatesLessThanOncePerKnownProvider(t *testing.T) {
	got := testing.AllocsPerRun(10, func() { For("https://login.example", "https://login.example/token") })
	if limit := len(shipped()); int(got) >= limit {
		t.Errorf("a lookup makes %.0f allocations, want fewer than the %d profiles", got, limit)
	}
}
