package manifest

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Team owns upstreams, agents, roles, policies, redactions and tool sets by their names. Only owners write it.
type Team struct {
	Envelope
	Spec TeamSpec `json:"spec"`

	ceded []raftfsm.NamePattern // see Among
}

// TeamSpec lists a team's members, its names, and what its resources may refer to.
type TeamSpec struct {
	// Admins are the users and groups that administer the team's resources, as IDP#user:SUBJECT or IDP#group:ID.
	Admins []string `json:"admins,omitempty" maxItems:"1024" nullable:"false"`
	// Owns are the resource names that the team owns, such as `ledger` or `finance-*`. `upstream/ledger` covers only the server of that
	// name. If two teams match a resource, an exact name beats a `*` pattern.
	Owns []string `json:"owns" maxItems:"256" nullable:"false"`
	// URLs are the permitted URLs of the team's MCP servers: origins such as `https://*.finance.example`, or whole URLs.
	URLs []string `json:"urls,omitempty" maxItems:"256" nullable:"false"`
	// Issuers are the authorization servers and OAuth endpoints that the team's servers may use, written like `urls`.
	Issuers []string `json:"issuers,omitempty" maxItems:"256" nullable:"false"`
	// Callers are the callers outside the team that the team's policies may permit or name as approvers: agent/NAME, role/NAME,
	// group/IDP#NAME or user/IDP#SUB. A final `*` matches anything.
	Callers []string `json:"callers,omitempty" maxItems:"256" nullable:"false"`
	// Labels are the labels that the team's resources may have, as KEY=VALUE, or `KEY=*` for any value.
	Labels []string `json:"labels,omitempty" maxItems:"256" nullable:"false"`
}

// TeamKinds returns the kinds that a team can own, in the order in which they are applied.
func TeamKinds() []Kind {
	return []Kind{KindUpstream, KindAgent, KindRole, KindPolicy, KindRedaction, KindToolset}
}

func (*Team) secrets() map[string]value { return nil }

// Validate implements Resource.
func (t *Team) Validate() Problems {
	var p Problems
	t.validate(KindTeam, t.Spec, &p)
	if len(t.Spec.Owns) == 0 {
		p.add("/spec/owns", "is empty: give a prefix such as %s-*", t.Metadata.Name)
	}
	checkNames("/spec/admins", t.Spec.Admins, &p, matchProblem(teamAdmin, "write IDP#user:SUBJECT or IDP#group:ID"))
	checkNames("/spec/owns", t.Spec.Owns, &p, ownedNameProblem)
	checkNames("/spec/urls", t.Spec.URLs, &p, urlPatternProblem)
	checkNames("/spec/issuers", t.Spec.Issuers, &p, urlPatternProblem)
	checkNames("/spec/callers", t.Spec.Callers, &p,
		matchProblem(teamCaller, "write agent/NAME, role/NAME, group/IDP#NAME or user/IDP#SUB, with * only at the end"))
	checkNames("/spec/labels", t.Spec.Labels, &p, func(label string) string {
		if key, _, ok := strings.Cut(label, "="); !ok || !labelKey.MatchString(key) {
			return "is not a label: write KEY=VALUE, or KEY=* for any value"
		}
		return ""
	})
	return p
}

var (
	teamAdmin  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]*#(user|group):.+$`)
	teamCaller = regexp.MustCompile(`^((agent|role)/[A-Za-z0-9-]+\*?|(group|user)/[A-Za-z0-9-]+#([^*]+\*?|\*)|(agent|role|group|user)/\*)$`)
	dnsName    = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)
)

func matchProblem(form *regexp.Regexp, advice string) func(string) string {
	return func(text string) string {
		if !form.MatchString(text) {
			return "is not valid: " + advice
		}
		return ""
	}
}

func ownedNameProblem(text string) string {
	pattern := raftfsm.NamePattern(text)
	kind, name, _ := pattern.Split()
	switch {
	case strings.Contains(text, "/") && !slices.ContainsFunc(TeamKinds(), func(k Kind) bool { return k.lower() == kind }):
		return "has no kind that a team can own: use " + strings.ToLower(oneOf(TeamKinds()))
	case !agentName.MatchString(name):
		return "is neither a name nor a prefix: write finance-*, or upstream/ledger"
	case pattern.Overlaps("agent/" + raftfsm.AgentInteractive):
		return "includes the built-in agent interactive, which no team can own: use a longer prefix"
	}
	return ""
}

func urlPatternProblem(text string) string {
	u, err := url.Parse(text)
	isHTTPURL := err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != ""
	if !isHTTPURL || u.User != nil || strings.ContainsAny(text, "?#") {
		return "is not an http or https URL without a user, query and fragment"
	}
	if strings.Contains(strings.TrimPrefix(u.Host, "*.")+u.Path, "*") {
		return "may have * only as the first label of the host, as in https://*.finance.example"
	}
	return ""
}

func (k Kind) lower() string { return strings.ToLower(string(k)) }

// Owns reports whether a name is the team's.
func (t *Team) Owns(k Kind, name string) bool { return Owns(new(t.Record()), k, name) }

// Among returns a copy of the team that does not own the exact names of the other teams.
func (t *Team) Among(teams []*Team) *Team {
	records := make([]*raftfsm.Team, len(teams))
	for i, other := range teams {
		records[i] = new(other.Record())
	}
	limited := *t
	limited.ceded = new(t.Record()).CededTo(slices.Values(records))
	return &limited
}

// OwningTeam returns the name of the team that owns a name, or "" if none does.
func OwningTeam(teams []*Team, k Kind, name string) string {
	for _, t := range teams {
		if t.Owns(k, name) && t.Among(teams).Owns(k, name) {
			return t.Metadata.Name
		}
	}
	return ""
}

// Fits returns the first field that keeps the team from creating the resource, or nil if it can create it.
func (t *Team) Fits(r Resource) Problems { return DocumentFits(new(t.Record()), r) }

// OverlapProblems explains why v cannot hold the team, or returns nil if it can.
func OverlapProblems(v raftfsm.View, c *raftfsm.PutTeam) Problems {
	i, other := v.TeamOverlapping(c)
	if other == nil {
		return nil
	}
	return Problems{{
		Pointer: fmt.Sprint("/spec/owns/", i),
		Message: fmt.Sprintf("%q overlaps the names of team %s: only an exact name may be under another team's prefix, "+
			"once every node is upgraded", c.Team.Owns[i], other.Name),
	}}
}

// Record converts the document to its stored form, without timestamps.
func (t *Team) Record() raftfsm.Team {
	s := &t.Spec
	return raftfsm.Team{
		Name: t.Metadata.Name, Labels: t.Metadata.Labels, Description: t.Metadata.Description,
		Admins: s.Admins, URLs: s.URLs, Issuers: s.Issuers, UsableLabels: s.Labels,
		Owns: convertAll[raftfsm.NamePattern](s.Owns), Callers: convertAll[raftfsm.NamePattern](s.Callers), Ceded: t.ceded,
	}
}

// TeamOf converts a stored team to a document.
func TeamOf(r *raftfsm.Team) *Team {
	return &Team{
		Envelope: envelope(KindTeam, r.Name, r.Description, r.Labels, r.Meta),
		Spec: TeamSpec{
			Admins: r.Admins, URLs: r.URLs, Issuers: r.Issuers, Labels: r.UsableLabels,
			Owns: convertAll[string](r.Owns), Callers: convertAll[string](r.Callers),
		},
	}
}

func convertAll[To, From ~string](list []From) (converted []To) {
	for _, text := range list {
		converted = append(converted, To(text))
	}
	return converted
}
