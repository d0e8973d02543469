package manifest

import (
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Cluster holds the settings that apply to every node. There is at most one Cluster resource, and its name is "default".
type Cluster struct {
	Envelope
	Spec ClusterSpec `json:"spec,omitzero"`
}

// ClusterSpec holds the cluster-wide settings, such as the gateway's public URL and the private networks that it may contact.
type ClusterSpec struct {
	// PublicURL is the gateway's base URL for browsers, identity providers and authorization servers: https, or http to loopback.
	PublicURL string `json:"publicURL,omitempty" maxLength:"2048"`
	// MCPURL is a second base URL for MCP clients, which your DNS can route to the nearest node. Every node gets a certificate for this
	// URL's host name. Sign-in and the console still use `publicURL`. Only `owner` admins may change `mcpURL`.
	MCPURL string `json:"mcpURL,omitempty" maxLength:"2048"`
	// AllowedOrigins are the origins of the web apps that may call the MCP endpoints, such as `https://claude.ai`. The gateway's own
	// origins and loopback are always allowed. Only `owner` admins may change this list.
	AllowedOrigins []string `json:"allowedOrigins,omitempty" maxItems:"64" nullable:"false"`
	// Networks are private address ranges (CIDR) that the gateway may contact when a server or client supplies a URL, as in OAuth
	// discovery.
	Networks []string `json:"networks,omitempty" maxItems:"64" nullable:"false"`
	// Registration lets MCP clients register themselves (RFC 7591).
	Registration bool `json:"registration,omitempty"`
	// ClientDocuments lets apps sign users in with Client ID Metadata Documents: true by default. `sallyport connect` works without it.
	ClientDocuments *bool `json:"clientDocuments,omitempty"`
	// ProtectedLabels are the labels on agents and servers that only `security` and `owner` admins may change. `*` protects every label.
	ProtectedLabels []string `json:"protectedLabels,omitempty" maxItems:"64" nullable:"false" advice:"* stands for all"`
	// ProtectedUsers lets only `security` and `owner` admins issue or rotate tokens that act for users, set users' keys, and change the
	// entries of an agent's clients that can admit people: true by default.
	ProtectedUsers *bool `json:"protectedUsers,omitempty"`
	// AccessTokenLifetime is the lifetime of the gateway's access tokens, at most 24h. The default is 1h for signed-in clients, and 10m
	// for other tokens. Only users provisioned by SCIM get more than 1h.
	AccessTokenLifetime Duration `json:"accessTokenLifetime,omitzero"`
	// OnStale is a node's behaviour while it cannot reach the cluster's leader. `refuse` (the default) rejects calls, and `{serve: 1h}`
	// keeps serving for an hour. Only `owner` admins may increase `serve`. This setting does not cover servers that set `userData` or
	// their own `onStale`.
	OnStale OnStale `json:"onStale,omitzero"`
	// Methods maps each server's name to a list of non-standard MCP methods to forward. A policy must permit each method by name.
	Methods map[string][]string `json:"methods,omitempty" maxProperties:"256" maxItemsEach:"256"`
	// PodVoters lets Kubernetes pods join as voting nodes, using service account tokens, until the cluster has this many. The default is
	// the leader's flag `--pod-voters`. Only `owner` admins may change `podVoters`.
	PodVoters *int `json:"podVoters,omitempty"`
	// PodRegions are the regions in which Kubernetes pods may join as non-voting nodes, using service account tokens: all by default. Only
	// `owner` admins may change this list.
	PodRegions []string `json:"podRegions,omitempty" maxItems:"64" nullable:"false"`
	// SecretPaths maps each server's name to a list of Vault paths that may hold its secrets. Only `owner` admins may change this map.
	SecretPaths map[string][]string `json:"secretPaths,omitempty" maxProperties:"4096" maxItemsEach:"16"`
	// ApprovalWebhook is a URL, such as a Slack webhook, that receives approval requests.
	ApprovalWebhook Secret `json:"approvalWebhook,omitzero"`
	// ApprovalWait is how long a call waits for its approval before the agent gets the approval link instead: 20s by default, from 1s to
	// 10m. Keep it well below the timeout of your clients, which is often 60s.
	ApprovalWait Duration `json:"approvalWait,omitzero"`
	// EventWebhook is a URL, such as a Slack webhook, that is notified of failures, recoveries, expiring accounts, and new or changed tools.
	EventWebhook Secret `json:"eventWebhook,omitzero"`
	// AuditCopies has every voter keep a copy of every other node's audit log: true by default. Set it to false only if you export the
	// log, because a node's records then go with its disk. Only `owner` admins may change `auditCopies`.
	AuditCopies *bool `json:"auditCopies,omitempty"`
}

const (
	maxPodVoters = 9

	minAccessTokenLifetime, maxAccessTokenLifetime = Duration(time.Minute), Duration(24 * time.Hour)
	minApprovalWait, maxApprovalWait               = Duration(time.Second), Duration(10 * time.Minute)
)

func (c *Cluster) secrets() map[string]value {
	return map[string]value{"/spec/approvalWebhook": &c.Spec.ApprovalWebhook, "/spec/eventWebhook": &c.Spec.EventWebhook}
}

// Validate implements Resource.
func (c *Cluster) Validate() Problems {
	var p Problems
	c.validate(KindCluster, c.Spec, &p)
	if name := c.Metadata.Name; name != "" && name != raftfsm.SettingsName {
		p.add("/metadata/name", "%q is not allowed: the only Cluster resource must be named %s", name, raftfsm.SettingsName)
	}
	c.Spec.validateMethods(&p)
	c.Spec.validateAllowedOrigins(&p)
	c.Spec.OnStale.validate(&p)
	c.Spec.validateSecretPaths(&p)
	checkWebhook("/spec/eventWebhook", c.Spec.EventWebhook, &p)
	checkWebhook("/spec/approvalWebhook", c.Spec.ApprovalWebhook, &p)
	if c.Spec.ApprovalWebhook.Given() && c.Spec.PublicURL == "" {
		p.add("/spec/approvalWebhook", "needs publicURL, the address of the page on which users approve")
	}
	if c.Spec.PublicURL != "" {
		checkPublicURL("/spec/publicURL", c.Spec.PublicURL, &p)
	}
	if c.Spec.MCPURL != "" {
		c.Spec.validateMCPURL(&p)
	}
	for i, text := range c.Spec.Networks {
		at := fmt.Sprintf("/spec/networks/%d", i)
		if problem := networkProblem(text); problem != "" {
			p.add(at, "%q %s", text, problem)
		}
		if slices.Contains(c.Spec.Networks[:i], text) {
			p.add(at, "%q is listed twice", text)
		}
	}
	if n := c.Spec.PodVoters; n != nil && (*n < 0 || *n > maxPodVoters) {
		p.add("/spec/podVoters", "%d is not between 0 and %d", *n, maxPodVoters)
	}
	checkRegions("/spec/podRegions", c.Spec.PodRegions, &p)
	checkProtectedLabels("/spec/protectedLabels", c.Spec.ProtectedLabels, &p)
	if life := c.Spec.AccessTokenLifetime; life != 0 && (life < minAccessTokenLifetime || life > maxAccessTokenLifetime) {
		p.add("/spec/accessTokenLifetime", "%s is not between 1m and 24h", time.Duration(life))
	}
	if wait := c.Spec.ApprovalWait; wait != 0 && (wait < minApprovalWait || wait > maxApprovalWait) {
		p.add("/spec/approvalWait", "%s is not between 1s and 10m", time.Duration(wait))
	}
	return p
}

// checkWebhook never quotes a part of the URL, which is a secret.
func checkWebhook(at string, webhook Secret, p *Problems) {
	switch address := webhook.Value(); {
	case webhook.Ref() != nil:
		p.add(at, vaultOnlyForUpstreams)
	case !address.Empty() && !checkSecureURL(at, address.ExposeString(), new(Problems)):
		p.add(at, "is not an https URL without a user name or fragment, such as https://hooks.slack.com/services/T0/B0/X")
	}
}

var certifiableHost = regexp.MustCompile(`^([a-z0-9][a-z0-9.-]{0,251})?[a-z0-9]$`)

func (s ClusterSpec) validateMCPURL(p *Problems) {
	const at = "/spec/mcpURL"
	checkPublicURL(at, s.MCPURL, p)
	hostOf := func(text string) string {
		u, err := url.Parse(text)
		if err != nil {
			return ""
		}
		return strings.ToLower(u.Hostname())
	}
	switch host := hostOf(s.MCPURL); {
	case s.PublicURL == "":
		p.add(at, "needs publicURL, the address for sign-ins and the console")
	case host == strings.TrimSuffix(hostOf(s.PublicURL), "."):
		p.add(at, "has the host of publicURL, which must lead to voters only: choose another name, such as mcp.%s", host)
	case !certifiableHost.MatchString(host):
		p.add(at, "needs a host name that a certificate can hold: letters, digits, hyphens and dots, and no dot at the end")
	}
}

func checkProtectedLabels(at string, keys []string, p *Problems) {
	for i, key := range keys {
		where := fmt.Sprintf("%s/%d", at, i)
		if key != raftfsm.AnyLabel && !labelKey.MatchString(key) {
			p.add(where, "%q is not a valid label key: give a key such as team, or * for all labels", key)
		}
		if slices.Contains(keys[:i], key) {
			p.add(where, "%q is listed twice", key)
		}
	}
}

func checkPublicURL(at, text string, p *Problems) {
	if !checkSecureURL(at, text, p) {
		return
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		p.add(at, "is not a URL with a host, such as https://gateway.example")
	case strings.Contains(text, "?"):
		p.add(at, "has a query, but the gateway builds its URLs by appending a path: remove the query")
	case strings.Trim(u.Path, "/") != "":
		p.add(
			at, "has the path %s, but the gateway must be served at the root: give only scheme and host, such as https://%s", u.Path, u.Host,
		)
	}
}

var (
	methodName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,63}(/[A-Za-z0-9_.-]{1,63})+$`)
	// definedMethods matches the method prefixes of MCP itself and of the extensions that the gateway implements.
	definedMethods = regexp.MustCompile(
		`^(tools|prompts|resources|completion|logging|notifications|sampling|elicitation|roots|tasks|server|subscriptions|skills|rpc)/`,
	)
)

// Patterns for the names of extension methods that may leave a subscription behind. MCP extensions do not declare that, so Cluster.Warnings
// guesses from the last segment of the name.
var (
	subscribingMethod = regexp.MustCompile(`(?i)(subscri|watch|hook|callback)[^/]*$|(hooks?|subscriptions?)/(add|create|register|set)[^/]*$`)
	harmlessMethod    = regexp.MustCompile(`(?i)/(un|list|get|delete|remove)[^/]*$`)
)

// Warnings names the forwarded extension methods that may start something at the upstream, such as a subscription, which a revocation
// cannot end, and secrets that are probably mistakes.
func (c *Cluster) Warnings() (warnings []string) {
	warnings = variableWarnings(c)
	for _, upstream := range slices.Sorted(maps.Keys(c.Spec.Methods)) {
		for _, method := range c.Spec.Methods[upstream] {
			if subscribingMethod.MatchString(method) && !harmlessMethod.MatchString(method) {
				warnings = append(warnings, fmt.Sprintf(
					"%s lets an agent create a subscription or webhook at server %s, which keeps delivering after the agent is revoked: "+
						"remove the method, or end such subscriptions at the server when you revoke an agent", method, upstream,
				))
			}
		}
	}
	return warnings
}

func (s *ClusterSpec) validateMethods(p *Problems) {
	for upstream, methods := range s.Methods {
		for i, method := range methods {
			at := fmt.Sprintf("/spec/methods/%s/%d", upstream, i)
			switch {
			case !methodName.MatchString(method):
				p.add(at, "%q is not a valid extension method name, such as acme/search", method)
			case definedMethods.MatchString(method):
				p.add(at, "%s is a standard MCP method, which the gateway already handles: remove it", method)
			case slices.Contains(methods[:i], method):
				p.add(at, "%s is listed twice", method)
			}
		}
	}
}

// originOf normalizes a public URL as browsers and OAuth libraries do: lower-case host, no default port, no trailing slash. This matters
// because issuers and audiences are compared as strings.
func originOf(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return text
	}
	implied := map[string]string{"https": ":443", "http": ":80"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), implied)
}

// networkProblem explains why text is not an acceptable CIDR range, or returns "" if it is one.
func networkProblem(text string) string {
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		return "is not a CIDR range, such as 10.20.0.0/16 or fd00:20::/32"
	case prefix.Addr().Is4In6():
		return "is an IPv4-mapped IPv6 range: write it as IPv4, such as 10.20.0.0/16"
	case prefix.Bits() == 0:
		return "covers all addresses: list only the ranges that the gateway needs"
	case prefix != prefix.Masked():
		return "has host bits set: write " + prefix.Masked().String() + ", or use /32 or /128 for a single address"
	}
	return ""
}

// Record converts the document to its stored form, without timestamps and without the webhooks.
func (c *Cluster) Record() raftfsm.Settings {
	return raftfsm.Settings{
		Name: c.Metadata.Name, Labels: c.Metadata.Labels, Description: c.Metadata.Description,
		PublicURL: originOf(c.Spec.PublicURL), Networks: c.Spec.Networks, AllowedOrigins: originsOf(c.Spec.AllowedOrigins),
		Registration: c.Spec.Registration, ProtectedLabels: c.Spec.ProtectedLabels,
		ProtectedUsers:    c.Spec.ProtectedUsers != nil && *c.Spec.ProtectedUsers,
		UnprotectedUsers:  c.Spec.ProtectedUsers != nil && !*c.Spec.ProtectedUsers,
		NoAuditCopies:     c.Spec.AuditCopies != nil && !*c.Spec.AuditCopies,
		NoClientDocuments: c.Spec.ClientDocuments != nil && !*c.Spec.ClientDocuments,
		AccessTokenMillis: time.Duration(c.Spec.AccessTokenLifetime).Milliseconds(), Methods: c.Spec.Methods, PodVoters: c.Spec.PodVoters,
		SecretPaths: c.Spec.SecretPaths, PodRegions: c.Spec.PodRegions, MCPURL: originOf(c.Spec.MCPURL),
		StaleMillis: c.Spec.OnStale.clusterMillis(), ApprovalWaitMillis: time.Duration(c.Spec.ApprovalWait).Milliseconds(),
	}
}

// clusterMillis is like millis, but for the Cluster, where "refuse" is the default.
func (o OnStale) clusterMillis() int64 {
	if o.Serve <= refuseStale {
		return 0
	}
	return o.millis()
}

// ClusterOf converts stored settings to a document.
func ClusterOf(r *raftfsm.Settings) *Cluster {
	c := &Cluster{
		Envelope: envelope(KindCluster, r.Name, r.Description, r.Labels, r.Meta),
		Spec: ClusterSpec{
			PublicURL: r.PublicURL, Networks: r.Networks, Registration: r.Registration, ProtectedLabels: r.ProtectedLabels,
			AccessTokenLifetime: Duration(time.Duration(r.AccessTokenMillis) * time.Millisecond),
			Methods:             r.Methods, PodVoters: r.PodVoters, SecretPaths: r.SecretPaths, PodRegions: r.PodRegions, MCPURL: r.MCPURL,
			OnStale:      OnStale{Serve: Duration(time.Duration(r.StaleMillis) * time.Millisecond)},
			ApprovalWait: Duration(time.Duration(r.ApprovalWaitMillis) * time.Millisecond), AllowedOrigins: r.AllowedOrigins,
		},
	}
	if r.WebhookGeneration != 0 {
		c.Spec.ApprovalWebhook = StoredSecret()
	}
	if r.EventWebhookGeneration != 0 {
		c.Spec.EventWebhook = StoredSecret()
	}
	if r.ProtectedUsers || r.UnprotectedUsers {
		c.Spec.ProtectedUsers = new(r.ProtectedUsers)
	}
	if r.NoAuditCopies {
		c.Spec.AuditCopies = new(bool)
	}
	if r.NoClientDocuments {
		c.Spec.ClientDocuments = new(bool)
	}
	return c
}
