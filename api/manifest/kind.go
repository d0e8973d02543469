// Package manifest defines the resources that administrators declare, parses them from YAML and JSON, and validates them. The same structs
// are the request and response bodies of the admin API.
package manifest

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// APIVersion is the only supported value of a document's apiVersion.
const APIVersion = "sallyport/v1"

// Kind is the type of a resource, such as Agent or Upstream.
type Kind string

// The supported resource kinds.
const (
	KindAgent            Kind = "Agent"
	KindCheck            Kind = "Check"
	KindCluster          Kind = "Cluster"
	KindIdentityProvider Kind = "IdentityProvider"
	KindPolicy           Kind = "Policy"
	KindRedaction        Kind = "Redaction"
	KindTeam             Kind = "Team"
	KindToolset          Kind = "Toolset"
	KindRole             Kind = "Role"
	KindUpstream         Kind = "Upstream"
)

// Plural returns the lower-case plural of the kind, as used in URL paths and listings.
func (k Kind) Plural() string {
	if k == KindPolicy {
		return "policies"
	}
	return strings.ToLower(string(k)) + "s"
}

// Noun returns the word for the kind in commands and messages. People say "server" where files and the API say Upstream.
func (k Kind) Noun() string {
	if k == KindUpstream {
		return "server"
	}
	return k.lower()
}

// PluralNoun returns the plural of Noun.
func (k Kind) PluralNoun() string {
	if k == KindUpstream {
		return "servers"
	}
	return k.Plural()
}

// isCalled reports whether text is the kind's name or noun, in any case, or the plural of either.
func (k Kind) isCalled(text string) bool {
	return slices.Contains([]string{k.lower(), k.Plural(), k.Noun(), k.PluralNoun()}, strings.ToLower(text))
}

// ParseKind parses a kind typed on the command line. It ignores case and accepts the plural.
func ParseKind(text string) (Kind, error) {
	var nouns []string
	for _, k := range Kinds() {
		if k.isCalled(text) {
			return k, nil
		}
		nouns = append(nouns, k.Noun())
	}
	slices.Sort(nouns)
	return "", fmt.Errorf("kind %q does not exist in this version: use %s", text, oneOf(nouns))
}

// unknownKind returns the error for a document's kind.
func unknownKind(name string) error {
	for _, k := range Kinds() {
		if k.isCalled(name) {
			return fmt.Errorf("kind %q must be written %s", name, k)
		}
	}
	return fmt.Errorf("kind %q does not exist in this version: use %s", name, anyKind())
}

func anyKind() string { return oneOf(KindNames()) }

// KindNames returns the kinds in alphabetical order.
func KindNames() (names []string) {
	for _, k := range slices.Sorted(slices.Values(Kinds())) {
		names = append(names, string(k))
	}
	return names
}

// Resource is one document of any kind.
type Resource interface {
	// Head returns the fields that all kinds share.
	Head() *Envelope
	// Validate returns every problem that can be found without consulting the cluster's state.
	Validate() Problems
	// secrets returns the fields that accept valueFrom, keyed by JSON pointer.
	secrets() map[string]value
}

// Envelope holds the fields that all kinds share.
type Envelope struct {
	APIVersion string   `json:"apiVersion" enum:"sallyport/v1"`
	Kind       Kind     `json:"kind" enum:"KIND"`
	Metadata   Metadata `json:"metadata"`
}

// Head implements Resource for the types that embed Envelope.
func (e *Envelope) Head() *Envelope { return e }

// Metadata holds a resource's name, description, labels and timestamps.
type Metadata struct {
	Name string `json:"name" maxLength:"63"`
	// Description says what the resource is for. Only administrators see it.
	Description string            `json:"description,omitempty" maxLength:"1024"`
	Labels      map[string]string `json:"labels,omitempty" maxProperties:"64"`
	// Created and Modified are set by the node, and ignored in requests.
	Created  time.Time `json:"created,omitzero" readOnly:"true"`
	Modified time.Time `json:"modified,omitzero" readOnly:"true"`
}

// Agent is a workload that calls tools.
type Agent struct {
	Envelope
	Spec AgentSpec `json:"spec,omitzero"`
	// Status is set by the node, and ignored in requests.
	Status AgentStatus `json:"status,omitzero" readOnly:"true"`
}

// AgentSpec holds an agent's roles, client identities and settings.
type AgentSpec struct {
	// Roles are the agent's roles in policies.
	Roles []string `json:"roles,omitempty" maxItems:"64" nullable:"false"`
	// Clients are the OAuth client ids or workloads that act as this agent. Write `corp#my-app` to accept the client `my-app` only from the
	// identity provider `corp`. A final `*` after `/` or `:` matches many workloads, as in `gh#repo:acme/*`.
	Clients []string `json:"clients,omitempty" maxItems:"64" nullable:"false"`
	// Limits caps the agent's calls.
	Limits Limits `json:"limits,omitzero"`
	// Owner is the user responsible for the agent, as IDP#SUB. This user gains no access.
	Owner string `json:"owner,omitempty" maxLength:"320"`
	// ToolErrors is how refused tool calls are reported: as a JSON-RPC error (the default), or as a result with `isError`, which the model
	// sees.
	ToolErrors string `json:"toolErrors,omitempty" enum:"error,result"`
	// Tools is how the agent discovers tools at `/mcp` and in tool sets. `list` (the default) shows every permitted tool. `search` offers
	// `find_tools` and `call_tool` instead.
	Tools string `json:"tools,omitempty" enum:"list,search"`
	// PinnedTools are the tools that are listed even if `tools` is `search`, as SERVER/TOOL.
	PinnedTools []string `json:"pinnedTools,omitempty" maxItems:"1024" nullable:"false"`
	// ReturnURL is where users return after connecting an account: https, or http to loopback. The gateway adds `?upstream=NAME`.
	ReturnURL string `json:"returnURL,omitempty" maxLength:"1024"`
	// SelfService lets users create their own gateway tokens for this agent. The value is a token's maximum lifetime, from 1m to 365d.
	// Removing the field pauses those tokens. Changing this field needs the admin role `security`.
	SelfService Duration `json:"selfService,omitzero"`
}

// The values of AgentSpec.Tools.
const (
	ToolsList   = "list"
	ToolsSearch = "search"
)

// The values of AgentSpec.ToolErrors.
const (
	ToolErrorsError  = "error"
	ToolErrorsResult = "result"
)

// AgentStatus is the read-only state of an agent.
type AgentStatus struct {
	// OwnerLeft is the time at which the owner's access was revoked. It is omitted while the owner has access.
	OwnerLeft time.Time `json:"ownerLeft,omitzero"`
	// Revoked is the time of the agent's revocation. It is omitted once the agent is admitted again. Tokens issued later are valid.
	Revoked time.Time `json:"revoked,omitzero"`
	// Suspended is the time of the agent's suspension. Its calls are refused until it is admitted again.
	Suspended time.Time `json:"suspended,omitzero"`
	// Today is the use of `limits.perDay`.
	Today DailyUse `json:"today,omitzero"`
}

// DailyUse is the use of a daily cap in the whole cluster.
type DailyUse struct {
	// Reserved counts the calls that nodes have made, and those that they hold ready: up to 1% of the cap each.
	Reserved uint32 `json:"reserved"`
	// PerDay is the cap.
	PerDay uint32 `json:"perDay"`
	// Resets is when the count starts again.
	Resets time.Time `json:"resets"`
}

// Limits are rate and concurrency limits. A zero value means unlimited.
type Limits struct {
	// PerMinute is the number of calls per minute on each node. Unlimited by default.
	PerMinute uint32 `json:"perMinute,omitempty" maximum:"1000000" advice:"omit it for no limit"`
	// AtOnce is the number of concurrent calls on each node. Unlimited by default.
	AtOnce uint32 `json:"atOnce,omitempty" maximum:"1000000" advice:"omit it for no limit"`
	// ClusterWide applies `perMinute` to the whole cluster, not each node.
	ClusterWide bool `json:"clusterWide,omitempty"`
	// PerDay is the number of calls per day (UTC) in the whole cluster. Unlimited by default.
	PerDay uint32 `json:"perDay,omitzero" minimum:"1" maximum:"1000000000" advice:"omit it for no limit"`
}

func (l Limits) validate(at string, p *Problems) {
	if l.ClusterWide && l.PerMinute == 0 {
		p.add(at, "sets clusterWide, which needs perMinute")
	}
}

func (*Agent) secrets() map[string]value { return nil }

const (
	maxLabelValue = 256
)

var (
	agentName    = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]{0,62}$`)
	upstreamName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,30}$`)
	// authorizeParam matches parameter names that need no escaping in a URL.
	authorizeParam = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	labelKey       = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$`)
)

// validate checks the envelope, and the limits that the struct tags of spec declare.
func (e *Envelope) validate(want Kind, spec any, p *Problems) {
	if e.APIVersion != APIVersion {
		p.add("/apiVersion", "is %q: this version reads %s", e.APIVersion, APIVersion)
	}
	if e.Kind != want {
		p.add("/kind", "is %q where %s is expected", e.Kind, want)
	}
	name, rule := agentName, "begin with a letter and use at most 63 letters, digits and hyphens"
	if want == KindUpstream {
		name, rule = upstreamName, "begin with a lower-case letter and use at most 31 lower-case letters, digits and hyphens"
	}
	switch {
	case e.Metadata.Name == "":
		p.add("/metadata/name", "is missing")
	case !name.MatchString(e.Metadata.Name):
		p.add("/metadata/name", "%q is not a valid name for this kind: %s", e.Metadata.Name, rule)
	}
	checkTags("/metadata", reflect.ValueOf(e.Metadata), p)
	for _, key := range slices.Sorted(maps.Keys(e.Metadata.Labels)) {
		if !labelKey.MatchString(key) {
			p.add(
				"/metadata/labels", "%q is not a valid label key: use at most 63 letters, digits and . _ / -, with a letter or digit at both ends",
				key,
			)
		}
		if v := e.Metadata.Labels[key]; len(v) > maxLabelValue || !printable(v) {
			p.add("/metadata/labels", "the value of %q must be at most %d printable characters", key, maxLabelValue)
		}
	}
	checkTags("/spec", reflect.ValueOf(spec), p)
}

// Validate implements Resource.
func (a *Agent) Validate() Problems {
	var p Problems
	a.validate(KindAgent, a.Spec, &p)
	a.Spec.Limits.validate("/spec/limits", &p)
	a.validateSelfService(&p)
	seen := map[string]bool{}
	for i, role := range a.Spec.Roles {
		at := fmt.Sprintf("/spec/roles/%d", i)
		if !agentName.MatchString(role) {
			p.add(at, "%q is not a valid role name: begin with a letter and use at most 63 letters, digits and hyphens", role)
		}
		if seen[role] {
			p.add(at, "%q is listed twice", role)
		}
		seen[role] = true
	}
	if a.Spec.Owner != "" {
		checkNames("/spec/owner", []string{a.Spec.Owner}, &p, qualifiedNameProblem)
	}
	checkNames("/spec/pinnedTools", a.Spec.PinnedTools, &p, itemIDProblem)
	if a.Spec.ReturnURL != "" {
		checkReturnURL("/spec/returnURL", a.Spec.ReturnURL, &p)
	}
	for i, id := range a.Spec.Clients {
		at := fmt.Sprintf("/spec/clients/%d", i)
		if id == "" || len(id) > maxClient || !printable(id) {
			p.add(at, "must be 1 to %d printable characters", maxClient)
		}
		if problem := strayStarProblem(id); problem != "" {
			p.add(at, "%s", problem)
		}
		if slices.Contains(a.Spec.Clients[:i], id) {
			p.add(at, "is listed twice")
		}
	}
	return p
}

// checkReturnURL validates an address to which browsers are sent. It must need no escaping, so that every browser reads it as Go does.
func checkReturnURL(at, text string, p *Problems) {
	if !checkSecureURL(at, text, p) {
		return
	}
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`"<>\`, r) }) {
		p.add(at, "has a character that a URL cannot hold: percent-encode it, or write the host in Punycode")
	}
	if u, err := url.Parse(text); err == nil && u.Query().Has("upstream") {
		p.add(at, "has the parameter `upstream`, which the gateway adds: remove it")
	}
}

func printable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\uFFFD' })
}
