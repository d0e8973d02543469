package adminconsole

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
)

func agentsPage(q *request) error {
	list, err := listResources[manifest.Agent](q, manifest.KindAgent, "agents")
	if err != nil {
		return err
	}
	return q.render("agents", "Agents", data{"List": list})
}

func (q *request) agentLink() string { return link("agents/show", "name", q.Value("name")) }

func createAgent(q *request) error {
	spec := manifest.AgentSpec{Roles: q.words("roles"), Owner: q.Value("owner"), ToolErrors: q.Value("toolErrors")}
	if spec.Owner != "" && !strings.Contains(spec.Owner, "#") {
		owner, err := q.api.RuleUser(q.ctx, spec.Owner)
		if err != nil {
			return blameField("owner", err)
		}
		spec.Owner = owner.ID
	}
	return q.propose(proposal{
		Resource: &manifest.Agent{Envelope: envelope(manifest.KindAgent, q.Value("name")), Spec: spec}, IsDirect: true,
		Title: "Create an agent", Summary: "This creates the agent " + q.Value("name") + ".",
		Next: q.agentLink(), Notice: "The agent was created. Next, give it access to a server and issue a token.",
	})
}

func agentPage(q *request) error {
	name := q.Value("name")
	agent, etag, err := q.api.Get(q.ctx, manifest.KindAgent, name)
	if client.IsNotFound(err) && name == wire.AgentInteractive { // it needs no resource
		q.Here = q.agentLink()
		return q.render("interactive", "Agent "+name, nil)
	}
	if err != nil {
		return err
	}
	q.kind = manifest.KindAgent
	d := data{"Agent": agent, "ETag": etag}
	d["Tokens"], err = q.api.TokenPage(q.ctx, client.TokenQuery{Agent: name}, q.page())
	if err != nil {
		return err
	}
	d["YAML"], err = yamlOf(agent)
	if err != nil {
		return err
	}
	addAccess(q, d, client.AccessQuery{Agent: name, Upstream: q.Value("only")})
	q.Here = q.agentLink()
	return q.render("agent", "Agent "+name, d)
}

// IsSuspendedAgent reports whether an agent that has no resource is suspended. That can be the built-in agent or a deleted one.
func (q *request) IsSuspendedAgent(name string) (bool, error) {
	overview, err := q.api.Overview(q.ctx)
	return slices.Contains(overview.SuspendedAgents, name), err
}

func setRoles(q *request) error {
	draft, err := q.openDraft(manifest.KindAgent, q.Value("name"))
	if err != nil {
		return err
	}
	draft.Resource.(*manifest.Agent).Spec.Roles = q.words("roles")
	return q.propose(proposal{
		Resource: draft.Resource, ETag: draft.ETag, IsDirect: true,
		Title: "Change the roles", Summary: "This changes the roles of the agent " + q.Value("name") + ".",
		Next: q.agentLink(), Notice: "The roles are saved.",
	})
}

func issueToken(q *request) error {
	ttl, err := q.duration("ttl")
	if err != nil {
		return err
	}
	endpoint, only := q.PublicURL()+"/mcp", q.words("upstreams")
	if len(only) == 1 {
		endpoint += "/" + only[0]
	}
	clients, err := clientsetup.All(clientsetup.Gateway{URL: endpoint, Program: "sallyport"})
	if err != nil {
		return err
	}
	issued, err := q.api.IssueToken(q.ctx, wire.TokenRequest{
		Agent: q.Value("name"), User: q.Value("user"), Name: q.Value("label"), TTL: ttl, Upstreams: only,
	})
	if err != nil {
		return q.blameCaller(err, "user")
	}
	return q.showIssued("Token for "+issued.Agent, issued.ID, issued.Name, data{
		"Token": issued, "Endpoint": endpoint, "Clients": clients, "Command": "sallyport token issue --agent " + issued.Agent,
	})
}

func rotateToken(q *request) error {
	if q.Value("overlap") == "" {
		return invalid("Choose how long the old token stays valid.")
	}
	overlap, err := q.duration("overlap")
	if err != nil {
		return err
	}
	rotated, err := q.api.RotateToken(q.ctx, q.Value("id"), time.Duration(overlap))
	if err != nil {
		return err
	}
	return q.showIssued("New token for "+rotated.Agent, rotated.ID, rotated.Name, data{
		"Token": rotated.IssuedToken, "Old": rotated.Old,
		"Command": "sallyport token rotate " + rotated.Old.ID + " --overlap " + time.Duration(overlap).String(),
	})
}
