package manifest

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// HostedDomainClaim is the attribute that Rule.HostedDomain is compared with.
const HostedDomainClaim = "hd"

// EveryoneProblems returns the allow rules of a policy whose everyoneAt would let strangers in, or nobody. A provider that does not exist
// is no problem yet: the check is repeated whenever a provider is written.
func EveryoneProblems(v raftfsm.View, policy *raftfsm.Policy) (p Problems) {
	for i, rule := range policy.Rules {
		for j, name := range rule.EveryoneAt {
			provider, exists := v.IdentityProvider(name)
			if !exists || rule.Deny {
				continue
			}
			if problem := EveryoneProblem(provider, rule.HostedDomain); problem != "" {
				p.add(fmt.Sprint("/spec/allow/", i, "/everyoneAt/", j), "%s", problem)
			}
		}
	}
	return p
}

// EveryoneProblem says why everyone at a provider cannot be given access, or returns "".
func EveryoneProblem(p *raftfsm.IdentityProvider, hostedDomain string) string {
	switch {
	case p.ClientID == "":
		return "people do not sign in at " + p.Name + ", which has no clientID: give access to its agents instead"
	case isPublicIssuer(p.Issuer):
		return "anybody can register at " + p.Issuer + ", the issuer of " + p.Name + ": give access to groups or users instead"
	case NeedsHostedDomain(p.Issuer) && hostedDomain == "":
		return "anybody can have an account at Google, the issuer of " + p.Name + ": give your Workspace domain as hostedDomain (--hosted-domain)"
	case hostedDomain != "" && !slices.Contains(p.Attributes, HostedDomainClaim):
		return fmt.Sprintf("hostedDomain needs the attribute %s: run `sallyport set identityprovider %s claims.attributes+=%[1]s`",
			HostedDomainClaim, p.Name)
	}
	return ""
}

// NeedsHostedDomain reports whether an issuer is Google's, which all Workspace domains and all personal accounts share.
func NeedsHostedDomain(issuer string) bool {
	host, _ := splitIssuer(issuer)
	return host == "accounts.google.com"
}

// SignUpAdvice says how to keep strangers out at a provider whose defaults let them register, or returns "". The gateway cannot see
// that setting, so a rule for everyone there is not refused.
func SignUpAdvice(issuer string) string {
	if host, _ := splitIssuer(issuer); strings.HasSuffix(host, ".auth0.com") {
		return "a new Auth0 application may let anybody sign up, so turn off its social connections, and sign-ups for its databases"
	}
	return ""
}

// isPublicIssuer knows only the large services whose customers all share one issuer.
func isPublicIssuer(issuer string) bool {
	const personalMicrosoftAccounts = "9188040d-6c67-4c5b-b112-36a304b66dad"
	host, tenant := splitIssuer(issuer)
	if slices.Contains([]string{"login.microsoftonline.com", "login.windows.net", "sts.windows.net"}, host) {
		return slices.Contains([]string{personalMicrosoftAccounts, "common", "consumers", "organizations", "{tenantid}"}, tenant)
	}
	return slices.Contains([]string{
		"accounts.zoho.com", "api.login.yahoo.com", "appleid.apple.com", "auth.atlassian.com", "codeberg.org", "discord.com", "facebook.com",
		"gitea.com", "github.com", "gitlab.com", "huggingface.co", "id.twitch.tv", "linkedin.com", "login.live.com", "login.salesforce.com",
		"orcid.org", "slack.com", "token.actions.githubusercontent.com",
	}, host)
}

// splitIssuer returns the host of an issuer without "www.", and the first segment of its path, both in lower case.
func splitIssuer(issuer string) (host, tenant string) {
	u, err := url.Parse(strings.ToLower(issuer))
	if err != nil {
		return "", "" // such a provider is not valid
	}
	tenant, _, _ = strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	return strings.TrimPrefix(strings.TrimSuffix(u.Hostname(), "."), "www."), tenant
}
