package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/gateway/aggregate"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathWhoAmI is the endpoint that describes the caller's token. For a token that is valid for only one upstream, add the query
// ?path=/mcp/NAME.
const PathWhoAmI = "/v1/whoami"

const adminListTimeout = 30 * time.Second

// whoAmI is the response of PathWhoAmI.
type whoAmI struct {
	Agent   string    `json:"agent"`
	User    string    `json:"user,omitempty"`
	Groups  []string  `json:"groups,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
	// Upstreams names the upstreams at which the caller may use at least one tool, prompt or resource.
	Upstreams []string `json:"upstreams"`
	// Accounts has an entry for each of those upstreams that has personal credentials. It is empty without a user.
	Accounts []account         `json:"accounts"`
	Workload string            `json:"workload,omitempty"`
	Claims   map[string]string `json:"claims,omitempty"`
}

// account tells an app whether to offer its user a link.
type account struct {
	Upstream  string `json:"upstream"`
	Connected bool   `json:"connected"`
	// URL is empty if the cluster has no public URL, or if the caller's own token is exchanged.
	URL string `json:"url,omitempty"`
}

// describeAccount reads only local state, so that apps can ask for every page that they show.
func (g *Gateway) describeAccount(caller identity.Caller, u *raftfsm.Upstream) account {
	a := account{Upstream: u.Name}
	var ask credential.Question
	switch {
	case caller.Paused:
		ask.Prompt = "login"
	case presented.Applies(u, caller):
		a.Connected = true
		return a
	default:
		a.Connected = g.cfg.Credentials.IsConnected(u, caller.UserID())
	}
	a.URL = g.cfg.ConnectURL(u.Name, caller, ask)
	return a
}

// ServeWhoAmI serves PathWhoAmI.
func (g *Gateway) ServeWhoAmI(w http.ResponseWriter, r *http.Request) {
	in := g.receive(w, r, r.RemoteAddr)
	defer in.close()
	req := &in.request
	req.Upstream, req.Client.URL = pipeline.AllUpstreams(), &url.URL{Path: "/mcp"}
	if path := r.URL.Query().Get("path"); strings.HasPrefix(path, "/mcp/") {
		req.Client.URL.Path = path
	}
	if err := g.describeCaller(in, r); err != nil {
		_ = in.response.Fail(req, err)
	}
}

func (g *Gateway) describeCaller(in *inbound, r *http.Request) error {
	req := &in.request
	if err := downstream.CheckHost(g.cfg.Hosts, r); err != nil {
		return err
	}
	if err := g.authenticate(in, r, strings.TrimSuffix(req.Client.URL.Path, "/")); err != nil {
		return err
	}
	req.Scope = g.reachOfToken(r, req.Client.Audience)
	caller := &req.Caller
	description := whoAmI{
		Agent: caller.Agent.Name, User: caller.UserID(), Groups: caller.Groups, Expires: caller.Expires,
		Upstreams: []string{}, Accounts: []account{}, Workload: caller.Workload.ID(), Claims: caller.Workload.Claims(),
	}
	for _, u := range g.aggregate.Usable(req) {
		description.Upstreams = append(description.Upstreams, u.Name)
		if u.PerUser() && caller.User != nil {
			description.Accounts = append(description.Accounts, g.describeAccount(*caller, u))
		}
	}
	body, err := json.Marshal(description)
	if err != nil {
		return err
	}
	return in.response.Reply(http.StatusOK, body)
}

// reachOfToken returns the upstreams that can be reached with a token that is valid at path. A token's audience can restrict it to one
// endpoint below /mcp, so the policies alone would promise too much.
func (g *Gateway) reachOfToken(r *http.Request, path string) pipeline.Scope {
	name, isBelow := strings.CutPrefix(path, "/mcp/")
	if !isBelow {
		return pipeline.Scope{}
	}
	if _, err := g.cfg.Authenticator.Authenticate(r.Context(), r.Header, "/mcp"); err == nil {
		return pipeline.Scope{}
	}
	if set, ok := strings.CutPrefix(name, "sets/"); ok {
		return pipeline.Scope{Toolset: set}
	}
	return pipeline.Scope{Upstreams: []string{name}}
}

// ListTools lists all tools of an upstream for an administrator, who needs them in order to write the first policy.
// The request uses the credential that all callers share, or else the administrator's own account. It is audited under the admin token's
// id, and fails on a node outside the upstream's regions.
func (g *Gateway) ListTools(ctx context.Context, name, adminTokenID string) ([]mcp.Object, error) {
	view := g.cfg.State.Read()
	u, ok := view.Upstream(name)
	if !ok {
		return nil, pipeline.NoUpstream(name)
	}
	ctx, cancel := context.WithTimeout(ctx, adminListTimeout)
	defer cancel()
	req := &pipeline.Request{
		Node: &g.node, Admin: true, Caller: identity.Caller{Agent: &raftfsm.Agent{}, Token: adminTokenID},
		Client: pipeline.Client{Era: "modern", URL: &url.URL{}, ProtoMajor: 1},
	}
	if u.PerUser() {
		req.Caller.User = view.SignedInAdmin(adminTokenID)
	}
	tools, err := g.aggregate.FetchTools(ctx, req, u)
	if err != nil && ctx.Err() != nil {
		cause := pipeline.ErrTimeout
		if g.servers.IsInstalling(u) {
			cause = aggregate.ErrInstalling
		}
		err = pipeline.UpstreamFailure(&pipeline.Request{Upstream: u}, cause, "")
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		g.cfg.Calls.observeTest(u, err)
	}
	return tools, err
}
