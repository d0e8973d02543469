package peer

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// Shape is the mix of an Estate's resources.
type Shape struct {
	Name string
	// These are the numbers of each kind among 100 resources. One more is a team.
	servers, agents, policies, roles, toolsets, redactions, checks int
	// people is their number for 100 resources.
	people int
	// restShare is the share of the servers that are REST APIs, and wideShare that of the rules which cover ten servers by a pattern.
	restShare, wideShare float64
	// DescriptionBytes is the size of each REST API's description.
	DescriptionBytes int
	toolSizes        staff.Sizes
}

// Shapes returns the mixes of three companies. In the first, each department has a few small servers and rules. In the second, many
// agents and people share a few large servers under wide rules. The third has mostly large REST APIs.
func Shapes() []Shape {
	return []Shape{
		{
			Name: "departments", servers: 20, agents: 30, policies: 35, roles: 7, toolsets: 3, redactions: 3, checks: 1, people: 50,
			restShare: 0.1, wideShare: 0.02, DescriptionBytes: 5_000,
		},
		{
			Name: "platform", servers: 5, agents: 55, policies: 20, roles: 3, toolsets: 10, redactions: 5, checks: 1, people: 100,
			restShare: 0.1, wideShare: 0.3, DescriptionBytes: 20_000, toolSizes: staff.Company,
		},
		{
			Name: "apis", servers: 4, agents: 45, policies: 40, roles: 5, toolsets: 3, redactions: 1, checks: 1, people: 10,
			restShare: 0.875, wideShare: 0.02, DescriptionBytes: 250_000,
		},
	}
}

// NameOf returns the name of an Estate's i-th resource of a kind, such as server-0012. The first of each kind is in every Estate.
func NameOf(kind string, i int) string { return fmt.Sprintf("%s-%04d", kind, i) }

// estateWriter generates the resources of an Estate. The same shape and size always give the same resources.
type estateWriter struct {
	documents
	Shape
	hundreds int
	random   *rand.Rand
	// uses has each agent that a rule names, with a server at which the rule permits it.
	uses []estateUse
}

type estateUse struct{ agent, server string }

// estateServers are the outside services that an Estate's resources name.
type estateServers struct {
	url, caCert     string // of the MCP servers
	accounts        string // the issuer of people's accounts
	descriptionFile string
}

func (w *estateWriter) pick(kind string, perHundred int) string {
	return NameOf(kind, w.random.IntN(perHundred*w.hundreds))
}

func (w *estateWriter) pickGroup() string {
	return staff.Provider + "#" + staff.Group(1+w.random.IntN(int(staff.Company.GroupCount())-1)).ExternalID()
}

// pickServers returns the name of a server, or a pattern for ten.
func (w *estateWriter) pickServers() string {
	name := w.pick("server", w.servers)
	if w.random.Float64() < w.wideShare {
		return name[:len(name)-1] + "*"
	}
	return name
}

func (w *estateWriter) write(at estateServers) {
	for i := range w.servers * w.hundreds {
		w.addServer(i, at)
	}
	for i := range w.agents * w.hundreds {
		spec := fmt.Sprintf("roles: [%s]", w.pick("role", w.roles))
		switch i % 10 {
		case 1, 2:
			spec += fmt.Sprintf(", clients: ['gh#repo:acme/service-%d:*']", i)
		case 3:
			spec += fmt.Sprintf(", owner: %q, limits: {perMinute: 600}", staff.Number(i%(w.people*w.hundreds)).UserID())
		}
		w.add("Agent", NameOf("agent", i), "%s", spec)
	}
	w.add("Policy", NameOf("policy", 0), "allow: [{agents: [%s], groups: ['%s#%s'], tools: [%s/*]}]",
		NameOf("agent", 0), staff.Provider, staff.Everyone.ExternalID(), NameOf("server", 0))
	w.add("Policy", NameOf("policy", 1), "allow: [{agents: [%s], tools: ['*/*']}]", WidestAgent)
	for i := 2; i < w.policies*w.hundreds; i++ {
		w.add("Policy", NameOf("policy", i), "%s", w.rule(i))
	}
	for i := range w.roles * w.hundreds {
		w.add("Role", NameOf("role", i), "agents: [%s], groups: [%q]", w.pick("agent", w.agents), w.pickGroup())
	}
	for i := range w.toolsets * w.hundreds {
		w.add("Toolset", NameOf("toolset", i), "include: [{upstream: %q}, {upstream: %q, tools: [t1, t2]}]", w.pickServers(), w.pickServers())
	}
	for i := range w.redactions * w.hundreds {
		w.add("Redaction", NameOf("redaction", i), "upstreams: [%s], classes: [email, card]", w.pick("server", w.servers))
	}
	for i := range w.checks * w.hundreds {
		w.add("Check", NameOf("check", i), "upstreams: [%s], tools: [t9], url: %q, caCert: %q", w.pick("server", w.servers), at.url, at.caCert)
	}
	for i := range w.hundreds {
		w.add("Team", NameOf("team", i), "admins: ['%s#user:%s'], owns: [upstream/%s, agent/%s], urls: [%q]",
			staff.Provider, staff.Number(i).Subject(), NameOf("server", i*w.servers), NameOf("agent", i*w.agents), at.url)
	}
}

// WidestAgent may use every tool of an Estate.
const WidestAgent = "agent-0004"

func (w *estateWriter) addServer(i int, at estateServers) {
	key := fmt.Sprintf("grant: static, header: {name: Authorization, value: %q}", "Bearer "+upstreamKey)
	spec := fmt.Sprintf("url: '%s/%s/%s', caCert: %q, ", at.url, kindOf(i), OfficeUpstream(i), at.caCert)
	switch isREST := int(float64(i+1)*w.restShare) > int(float64(i)*w.restShare); {
	case isREST:
		spec += fmt.Sprintf("openapi: {document: {valueFrom: {file: %s}}}, credential: {%s}", at.descriptionFile, key)
	case i%10 == 5:
		spec += fmt.Sprintf("userData: true, credential: {grant: authorization_code, issuer: %q, %s}", at.accounts, oauthClient())
	default:
		spec += fmt.Sprintf("pin: %t, listing: {summary: A server.}, credential: {%s}", i%10 == 7, key)
	}
	w.add("Upstream", fmt.Sprintf("%s, labels: {tier: t%d}", NameOf("server", i), i%4), "%s", spec)
}

// rule returns the spec of the i-th policy.
func (w *estateWriter) rule(i int) string {
	server, servers := w.pick("server", w.servers), w.pickServers()
	agent, role := w.pick("agent", w.agents), w.pick("role", w.roles)
	job := NameOf("agent", w.random.IntN(w.agents*w.hundreds/10)*10+1)
	switch i % 20 {
	case 0, 1, 2, 3, 4, 5:
		w.uses = append(w.uses, estateUse{agent, server})
		return fmt.Sprintf("allow: [{agents: [%s], tools: [%s/*, '%s/t1']}]", agent, server, servers)
	case 6, 7, 8:
		return fmt.Sprintf("allow: [{roles: [%s], tools: ['%s/t*']}]", role, servers)
	case 9, 10:
		return fmt.Sprintf("allow: [{groups: [%q], tools: ['%s/*']}]", w.pickGroup(), servers)
	case 11:
		return fmt.Sprintf("allow: [{groups: [%q], tools: [%s/t2], arguments: {amount: {max: 100}}}]", w.pickGroup(), server)
	case 12:
		user, end := staff.Number(w.random.IntN(w.people*w.hundreds)).UserID(), time.Now().AddDate(0, 1, i%30)
		return fmt.Sprintf("allow: [{users: [%q], tools: [%s/*], until: %s}]", user, server, end.Format(time.DateOnly))
	case 13:
		return fmt.Sprintf("allow: [{agents: [%s], tools: [%s/t3], approval: {by: %s}}]", agent, server, role)
	case 14:
		return fmt.Sprintf("allow: [{agents: [%s], tools: ['%s/*'], claims: {ref: refs/heads/main}}]", job, servers)
	case 15:
		return fmt.Sprintf("deny: [{agents: [%s], tools: [%s/t4], unlessClaims: {environment: production}}]", job, server)
	case 16:
		return fmt.Sprintf("deny: [{everyone: true, tools: [%s/t5], unless: {amount: {max: 500}}}]", server)
	case 17:
		return fmt.Sprintf("deny: [{roles: [%s], tools: ['%s/t6'], after: {tools: [%s/*], within: 1h}}]", role, servers, server)
	case 18:
		return fmt.Sprintf("deny: [{groups: [%q], tools: [%s/t7]}]", w.pickGroup(), server)
	}
	const cedar = `forbid (principal in Role::%q, action == Action::"tools/call", resource in Label::"tier=t%d") when { context.destructive };`
	return fmt.Sprintf("cedar: %q", fmt.Sprintf(cedar, role, w.random.IntN(4)))
}
