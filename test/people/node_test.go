package people

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	publicURL      = "https://gateway.example"
	editorCallback = "https://editor.example/callback"
	scimToken      = "0123456789abcdef0123456789abcdef"
)

const policies = `
permit (principal is Agent, action, resource);
permit (principal is User, action, resource) unless { resource.name like "permit_*" };
permit (principal in Group::"corp#staff", action, resource == Tool::"wiki/permit_group");
forbid (principal in Group::"corp#contractor", action, resource == Tool::"wiki/forbid_group");
permit (principal is User, action, resource == Tool::"wiki/permit_attribute")
  when { principal.hasTag("employeeType") && principal.getTag("employeeType") == "staff" };
forbid (principal is User, action, resource == Tool::"wiki/forbid_attribute")
  when { principal.hasTag("employeeType") && principal.getTag("employeeType") == "contractor" };
permit (principal is User, action, resource == Tool::"wiki/permit_address")
  when { principal has email && principal.email like "*@staff.example" };
forbid (principal is User, action, resource == Tool::"wiki/forbid_address")
  when { principal has email && principal.email like "*@contractor.example" };`

// world holds the real node and the reference model to which one sequence of steps is applied.
type world struct {
	model
	outside  *outside
	dialer   transport.Dialer // If dialer is set, it replaces the network to the upstreams.
	dir      string
	log      *slog.Logger
	node     server.Simulated
	owner    string            // owner is an admin token with the role "owner".
	agents   map[string]*token // agents maps each agent's name to its own gateway token.
	editorID string
	accounts int // accounts counts the accounts connected so far.
}

func (w *world) setUp() {
	w.settings = settings{issuer: rightPath, mailPath: rightPath, userClaim: "sub", selfService: 30 * day}
	w.tenants = map[string]*tenant{}
	w.newcomers = map[string]int{}
	w.outside.revoked.Clear()
	w.start()
	w.owner = strings.TrimSpace(string(must(os.ReadFile(filepath.Join(w.dir, "admin.token")))))
	w.owner = w.admin("admin-tokens", object{"role": "owner", "ttl": "8760h"}).field("token")
	w.apply(
		document("Cluster", "default", object{"publicURL": publicURL, "registration": true}),
		document("Policy", "rules", object{"cedar": policies}),
		document("Policy", "everyone", object{"allow": []object{{"everyoneAt": []string{"corp"}, "tools": []string{"wiki/permit_everyone*"}}}}),
		document("Policy", "except", object{"deny": []object{
			{"groups": []string{"corp#contractor"}, "tools": []string{"wiki/permit_everyone_but_group"}},
		}}),
	)
	w.pruneAgents(step{})
	w.applyProviders()
	w.applyUpstreams()
	w.agents = map[string]*token{"chat": w.issueAgentToken("chat"), "researcher": w.issueAgentToken("researcher")}
	w.registerEditor()
}

func fixedAgents() []object {
	return []object{document("Agent", "chat", object{"clients": []string{"chat-app"}}), document("Agent", "researcher", object{})}
}

// registerEditor registers a new client, which the later steps use as the editor.
func (w *world) registerEditor() {
	w.editorID = w.sendJSON(http.MethodPost, "/oauth/register", "", object{
		"client_name": "Editor", "redirect_uris": []string{editorCallback}, "token_endpoint_auth_method": "none",
		"grant_types": []string{"authorization_code", "refresh_token"},
	}).field("client_id")
}

func (w *world) issueAgentToken(agent string) *token {
	return &token{value: w.admin("tokens", object{"agent": agent, "ttl": "8760h"}).field("token")}
}

func (w *world) start() {
	cfg := config.Default()
	cfg.DataDir = w.dir
	cfg.Bootstrap = true
	cfg.Console = config.ConsoleOff
	peers := &silentConn{closed: make(chan struct{})}
	w.node = must(server.Simulate(context.Background(), server.Simulation{
		Config: cfg, URL: publicURL, Peers: peers, Dialer: w.dialer, Logger: w.log,
	}))
}

func (w *world) stop() {
	if err := w.node.Kill(); err != nil {
		panic(err)
	}
}

func document(kind, name string, spec object) object {
	return object{"apiVersion": "sallyport/v1", "kind": kind, "metadata": object{"name": name}, "spec": spec}
}

func (w *world) apply(documents ...object) {
	w.admin("changes", object{"documents": documents, "prune": true, "yes": true}).expect(true)
}

func (w *world) applyProviders() {
	// To delete the identity provider "corp", the test applies another provider, because `apply --prune` deletes only
	// resources of the kinds that it is given.
	if w.issuer == pruned {
		w.apply(document("IdentityProvider", "jobs", object{"issuer": w.outside.issuer("/jobs"), "claims": object{"agent": "sub"}}))
		return
	}
	provisioning := object{"token": scimToken}
	if w.grace > 0 {
		provisioning["grace"] = w.grace.String()
	}
	scopes := []string{"profile", "email"}
	if w.offline {
		scopes = append(scopes, "offline_access")
	}
	names := object{"groups": "groups", "attributes": []string{"employeeType", fmt.Sprint("unused", w.claimsEdits)}}
	// Omit the setting claims.user at first, and include it after an edit. This checks that an explicit "sub" behaves like the default.
	if w.claimsEdits > 0 {
		names["user"] = w.userClaim
	}
	w.apply(document("IdentityProvider", "corp", object{
		"issuer": w.outside.issuer(w.issuer), "clientID": "sallyport", "clientSecret": fmt.Sprint("secret-", w.secret),
		"scopes": scopes, "provisioning": provisioning, "claims": names,
		"admins": object{"security": []string{"user:" + administrator, "user:oid-" + administrator}},
	}))
}

func (w *world) applyUpstreams() {
	wiki := document("Upstream", "wiki", object{"url": w.outside.url + "/mcp/wiki"})
	if w.mailPath == pruned {
		w.apply(wiki)
		return
	}
	w.apply(wiki, document("Upstream", "mail", object{"url": w.outside.url + "/mcp" + w.mailPath, "credential": w.mailCredential()}))
}

func (w *world) mailCredential() object {
	return object{"grant": "authorization_code", "issuer": w.outside.url, "clientID": "gateway", "clientSecret": mailSecret}
}

// silentConn is a fake cluster socket for a node without peers. It discards all writes, and never receives a packet.
type silentConn struct {
	once   sync.Once
	closed chan struct{}
}

func (c *silentConn) ReadFrom([]byte) (int, net.Addr, error) {
	<-c.closed
	return 0, nil, net.ErrClosed
}

func (c *silentConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

// SetReadDeadline closes the socket, because quic-go sets a read deadline only to interrupt its read loop at shutdown.
func (c *silentConn) SetReadDeadline(time.Time) error { return c.Close() }

func (*silentConn) WriteTo(p []byte, _ net.Addr) (int, error) { return len(p), nil }
func (*silentConn) LocalAddr() net.Addr                       { return &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7443} }
func (*silentConn) SetDeadline(time.Time) error               { return nil }
func (*silentConn) SetWriteDeadline(time.Time) error          { return nil }

// must returns value, and panics if the test's own setup has failed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
