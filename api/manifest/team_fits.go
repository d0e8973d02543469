package manifest

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Owns reports whether a name is the team's.
func Owns(t *raftfsm.Team, k Kind, name string) bool {
	return slices.Contains(TeamKinds(), k) && ownsName(t, k.lower(), name)
}

// Owner returns the team that owns a name, or nil.
func Owner(v raftfsm.View, k Kind, name string) *raftfsm.Team {
	for t := range v.Teams() {
		if Owns(t, k, name) {
			return t
		}
	}
	return nil
}

// ownsName is Team.OwnsName for a name that may be a pattern, all of whose names must be the team's.
func ownsName(t *raftfsm.Team, kind, name string) bool {
	coversCeded := slices.ContainsFunc(t.Ceded, func(p raftfsm.NamePattern) bool {
		cededKind, ceded, _ := p.Split()
		return (cededKind == "" || cededKind == kind) && toolname.Match(strings.ToLower(name), strings.ToLower(ceded))
	})
	return t.OwnsName(kind, name) && !coversCeded
}

func matchesAny(patterns []raftfsm.NamePattern, kind, name string) bool {
	return slices.ContainsFunc(patterns, func(p raftfsm.NamePattern) bool { return p.Matches(kind, name) })
}

// DocumentFits is Fits for a resource that is not stored yet.
func DocumentFits(t *raftfsm.Team, r Resource) Problems {
	if !slices.Contains(TeamKinds(), r.Head().Kind) {
		return Problems{{Pointer: "/kind", Message: fmt.Sprintf("team %s cannot own a resource of the kind %s", t.Name, r.Head().Kind)}}
	}
	if role, ok := r.(*Role); ok && role.Spec.ApprovalWebhook.Given() { // Record leaves out secrets
		return Fits(t, &raftfsm.Role{Name: role.Metadata.Name, WebhookGeneration: 1})
	}
	return r.Head().Kind.Info().fits(t, r)
}

// Fits returns the first field that keeps a team from creating a record, or nil if it can create it. Each field that is set must pass its
// tag "team", so a field without the tag is closed:
//
//	free         any value
//	own:KIND     a name in spec.owns; of UPSTREAM/NAME, the upstream
//	caller:KIND  a name in spec.owns or spec.callers
//	approver     "user", or else as caller:role
//	everyone     an identity provider all of whose users are in spec.callers
//	url, issuer  a URL in spec.urls or spec.issuers
//	label        labels in spec.labels
//	refuse       onStale: refuse
//	prompt       parameters in TeamAuthorizeParams
//	fields       structs whose own fields pass
func Fits[R any](t *raftfsm.Team, record *R) Problems {
	var p Problems
	if policy, ok := any(record).(*raftfsm.Policy); ok && policy.HasDenyRules() {
		p.addMisfit("/spec/deny", "is closed to teams", "narrow the team's allow rules, or ask an administrator for the exception")
		return p
	}
	if p := fieldsFit(t, "/spec", reflect.ValueOf(record).Elem()); p != nil {
		return p
	}
	switch r := any(record).(type) {
	case *raftfsm.Policy:
		if len(r.Rules) == 0 {
			p.addMisfit("/spec/cedar", "is closed to teams", "write the policy with spec.allow")
		}
	case *raftfsm.Redaction:
		if len(r.Upstreams) == 0 {
			p.addMisfit("/spec/upstreams", "is empty, which means all servers", "list servers of team "+t.Name)
		}
	case *raftfsm.Upstream:
		if open := TeamGrants(); !slices.Contains(open, r.Grant) {
			p.addMisfit("/spec/credential/grant", string(r.Grant)+" is closed to teams", "use "+oneOf(open))
		}
		// Otherwise the upstream would name the server to which the gateway sends token requests.
		isCode, isClient := r.Grant == raftfsm.GrantAuthorizationCode, r.Grant == raftfsm.GrantClientCredentials
		lacksEndpoint := (isCode && r.AuthorizeURL == "") || (isClient && r.TokenURL == "")
		if r.Issuer == "" && lacksEndpoint {
			p.addMisfit("/spec/credential/issuer", "is missing", "name an authorization server from spec.issuers of team "+t.Name)
		}
	}
	return p
}

// TeamGrants returns the grants that a team's upstreams may have.
func TeamGrants() []raftfsm.Grant {
	return []raftfsm.Grant{raftfsm.GrantNone, raftfsm.GrantStatic, raftfsm.GrantClientCredentials, raftfsm.GrantAuthorizationCode}
}

func fieldsFit(t *raftfsm.Team, parent string, record reflect.Value) Problems {
	for field, value := range record.Fields() {
		if value.IsZero() || ((value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0) {
			continue
		}
		if p := valueFits(t, documentPointer(parent, record.Type(), field.Name), field.Tag.Get("team"), value); p != nil {
			return p
		}
	}
	return nil
}

func valueFits(t *raftfsm.Team, at, tag string, value reflect.Value) (p Problems) {
	switch {
	case tag == "free":
	case tag == "":
		p.addMisfit(at, "has a setting that is closed to teams", "remove it, or have an administrator apply this resource")
	case value.Kind() == reflect.Slice:
		for i := 0; i < value.Len() && p == nil; i++ {
			p = valueFits(t, fmt.Sprint(at, "/", i), tag, value.Index(i))
		}
	case tag == "fields":
		return fieldsFit(t, at, reflect.Indirect(value))
	case tag == "refuse":
		if value.Int() != raftfsm.StaleRefuse {
			p.addMisfit(at, "is an allowance, which is closed to teams", "write refuse, or have an owner apply this resource")
		}
	case tag == "prompt":
		for _, name := range slices.Sorted(maps.Keys(value.Interface().(map[string]string))) {
			if !slices.Contains(TeamAuthorizeParams(), name) {
				p.addMisfit(at, fmt.Sprintf("has the parameter %q, which is closed to teams", name), "use "+oneOf(TeamAuthorizeParams()))
				break
			}
		}
	case tag == "label":
		labels := value.Interface().(map[string]string)
		for _, key := range slices.Sorted(maps.Keys(labels)) {
			if label := key + "=" + labels[key]; !slices.Contains(t.UsableLabels, label) && !slices.Contains(t.UsableLabels, key+"=*") {
				return notListed(t, at, label, "labels")
			}
		}
	default:
		return textFits(t, at, tag, value.String())
	}
	return p
}

// TeamAuthorizeParams returns the parameters that only shape the sign-in and consent. Others, such as audience, can choose another service.
func TeamAuthorizeParams() []string {
	return []string{"access_type", "acr_values", "domain_hint", "hd", "login_hint", "max_age", "prompt", "ui_locales"}
}

func textFits(t *raftfsm.Team, at, tag, text string) Problems {
	switch rule, kind, _ := strings.Cut(tag, ":"); rule {
	case "own":
		if name, _, _ := strings.Cut(text, "/"); !ownsName(t, kind, name) {
			return notListed(t, at, kind+"/"+name, "owns")
		}
	case "approver":
		if text != "user" {
			return textFits(t, at, "caller:role", text)
		}
	case "everyone":
		return textFits(t, at, "caller:user", text+"#*")
	case "caller":
		if isOwn := (kind == "agent" || kind == "role") && ownsName(t, kind, text); !isOwn && !matchesAny(t.Callers, kind, text) {
			return notListed(t, at, kind+"/"+text, "callers")
		}
	case "url", "issuer":
		address, _, _ := strings.Cut(text, "?") // a query may hold a key
		if !CoversURL(map[string][]string{"url": t.URLs, "issuer": t.Issuers}[rule], address) {
			return notListed(t, at, address, rule+"s")
		}
	default:
		const closed = "is closed to teams"
		return Problems{{Pointer: at, Message: closed, Fault: closed}}
	}
	return nil
}

func notListed(t *raftfsm.Team, at, value, list string) (p Problems) {
	p.addMisfit(at, fmt.Sprintf("%q is not in spec.%s of team %s", value, list, t.Name), "ask an owner to add it")
	return p
}

func (p *Problems) addMisfit(pointer, fault, advice string) {
	*p = append(*p, Problem{Pointer: pointer, Message: fault + ": " + advice, Fault: fault})
}

// CoversURL reports whether an address has the origin of a pattern without a path, or else is the pattern's whole URL.
func CoversURL(patterns []string, address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.User != nil || u.Hostname() == "" {
		return false
	}
	return slices.ContainsFunc(patterns, func(text string) bool {
		pattern, err := url.Parse(text)
		if err != nil || (pattern.Path != "" && pattern.Path != "/" && pattern.EscapedPath() != u.EscapedPath()) {
			return false
		}
		// Only a DNS name can match a wildcard: the zone of an IPv6 address can also end in the domain.
		host := strings.ToLower(u.Hostname())
		if domain, ok := strings.CutPrefix(strings.ToLower(pattern.Hostname()), "*."); ok {
			if !dnsName.MatchString(host) || !strings.HasSuffix(host, "."+domain) {
				return false
			}
			pattern.Host = host + strings.TrimPrefix(pattern.Host, pattern.Hostname())
		}
		return raftfsm.Origin(pattern.String()) == raftfsm.Origin(address)
	})
}

// documentPointer returns the position in a document of a field of its record.
func documentPointer(parent string, record reflect.Type, field string) string {
	if inCredential, ok := reflect.TypeFor[CredentialSpec]().FieldByName(field); ok && record == reflect.TypeFor[raftfsm.Upstream]() {
		name, _, _ := strings.Cut(inCredential.Tag.Get("json"), ",")
		return parent + "/credential/" + name
	}
	switch field {
	case "Name", "Labels":
		return "/metadata/" + strings.ToLower(field)
	case "URL", "OpenAPI":
		return parent + "/" + strings.ToLower(field)
	case "Rules":
		return parent + "/allow"
	case "SelfServiceMillis":
		return parent + "/selfService"
	case "StaleMillis":
		return parent + "/onStale"
	case "WebhookGeneration":
		return parent + "/approvalWebhook"
	case "SecretRefs", "Cloud":
		return parent + "/credential"
	}
	return parent + "/" + strings.ToLower(field[:1]) + field[1:]
}
