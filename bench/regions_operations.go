package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// edgeStep is something that a client does. It fails unless it has had its intended effect.
type edgeStep func(context.Context) error

// edgeOperation is a row of the table of round trips. Only run is timed.
type edgeOperation struct {
	name         string
	prepare, run edgeStep
}

// edgeRound goes through the operations once, with a person, agents and upstreams that the edge has not served before.
type edgeRound struct {
	leader, edge *peer.Gateway
	catalog      *peer.Catalog
	toEdge       *editor.Balancer
	network      *http.Transport
	browser      *peer.Browser
	suffix       string // as in peer.Catalog.AddRound

	// Operations leave these for the following ones.
	agentToken string
	editor     *editor.Editor
	signIn     *editor.SignIn
}

// operations returns the operations in the order in which they must run.
func (r *edgeRound) operations() []edgeOperation {
	free, capped := "free"+r.suffix, "capped"+r.suffix
	return []edgeOperation{
		{name: "call", prepare: r.actAs(free), run: r.call("plain")},
		{name: "list", run: r.list("plain")},
		{name: "call to another region", prepare: r.call("confined"), run: r.call("confined")},
		{name: "list from another region", run: r.list("confined")},
		{name: "first call in a server's session", run: r.call("stateful")},
		{name: "later call in a server's session", run: r.call("stateful")},
		{name: "first call with pin", run: r.call("pinned" + r.suffix)},
		{name: "later call with pin", run: r.call("pinned" + r.suffix)},
		{name: "first call with an assertion", run: r.call("asserted" + r.suffix)},
		{name: "first call with client credentials", run: r.call("machine" + r.suffix)},
		{name: "call that a rule guards", prepare: r.call("guarded"), run: r.call("guarded")},
		{name: "40 calls that a rule guards", run: atOnce(40, r.call("guarded"))},
		{name: "first call that a rule remembers", run: r.call("marked")},
		{name: "later call that a rule remembers", run: r.call("marked")},
		{name: "40 calls with a new token", prepare: r.issueToken(free), run: atOnce(40, r.call("plain"))},
		{name: "revocation at the leader, until refused", run: r.revokeAtLeader},
		{name: "call with an unknown token", prepare: r.inventToken, run: r.requireRefusal},
		{name: "call that reserves from a daily cap", prepare: r.actAs(capped), run: r.call("plain")},
		{name: "40 calls that reserve from a daily cap", run: atOnce(40, r.call("plain"))},
		{name: "revocation with --wait", run: r.revokeAtEdge},
		{name: "registration and sign-in", run: r.registerAndSignIn},
		{name: "connecting an account", run: func(ctx context.Context) error { return r.browser.Connect(ctx, "account") }},
		{name: "session start", prepare: r.callAsPerson, run: r.startSession},
		{name: "person's call", run: r.callAsPerson},
		{name: "call that waits for a refresh", prepare: awaitRefreshable, run: r.callWithRefusedToken},
		{name: "token renewal", run: func(ctx context.Context) error { return r.editor.Renew(ctx) }},
		{name: "admin read", run: r.readAgent(free)},
		{name: "admin write", run: r.writeAtEdge},
		{name: "write at the leader, until visible", run: r.replicateWrite},
	}
}

// timeOperations returns each operation's durations by its name.
func (c *edgeCluster) timeOperations(ctx context.Context, rounds int, onRound func(round int)) (map[string]durations, error) {
	leader := c.nodes[0]
	catalog, err := peer.StartCatalog(ctx, leader, votersRegion)
	if err != nil {
		return nil, err
	}
	defer catalog.Close()
	toEdge := editor.NewBalancer(leader.Roots, leader.Origin).To(c.edge.Origin)
	network := toEdge.Transport()
	defer network.CloseIdleConnections()
	took := map[string]durations{}
	for i := range rounds {
		onRound(i)
		r := &edgeRound{
			leader: leader, edge: c.edge, catalog: catalog, toEdge: toEdge, network: network, suffix: strconv.Itoa(i),
			browser: peer.NewBrowser(leader.Origin, string(staff.Number(i)), network),
		}
		if err := catalog.AddRound(ctx, r.suffix); err != nil {
			return nil, err
		}
		for _, op := range r.operations() {
			duration, err := op.measure(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", op.name, err)
			}
			took[op.name] = append(took[op.name], duration)
		}
		if c.leader(ctx, c.nodes) != 0 {
			return nil, errors.New("the leader has changed, which distorts the figures: repeat the run on a quieter machine")
		}
	}
	return took, nil
}

func (op edgeOperation) measure(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, testnode.Patience)
	defer cancel()
	if op.prepare != nil {
		if err := op.prepare(ctx); err != nil {
			return 0, fmt.Errorf("prepare: %w", err)
		}
	}
	began := time.Now()
	err := op.run(ctx)
	return time.Since(began), err
}

func atOnce(count int, step edgeStep) edgeStep {
	return func(ctx context.Context) error {
		var running errgroup.Group
		for range count {
			running.Go(func() error { return step(ctx) })
		}
		return running.Wait()
	}
}

func (r *edgeRound) issueToken(agent string) edgeStep {
	return func(ctx context.Context) error {
		issued, err := r.leader.Admin.IssueToken(ctx, wire.TokenRequest{Agent: agent})
		r.agentToken = issued.Text
		return err
	}
}

// actAs issues a token, and waits until the edge knows it.
func (r *edgeRound) actAs(agent string) edgeStep {
	return func(ctx context.Context) error {
		if err := r.issueToken(agent)(ctx); err != nil {
			return err
		}
		return testnode.Await(ctx, r.list("plain"))
	}
}

func (r *edgeRound) inventToken(context.Context) error {
	token, _, _ := crypto.NewToken(crypto.GatewayToken)
	r.agentToken = token.ExposeString()
	return nil
}

func (r *edgeRound) agent() *toolClient {
	return &toolClient{r.leader.Origin, r.agentToken, &http.Client{Transport: r.network}}
}

func (r *edgeRound) call(upstream string) edgeStep {
	return func(ctx context.Context) error {
		var result struct {
			IsError bool
			Content json.RawMessage
		}
		params := mcp.Object{}.Set("name", mcp.Quote(upstream+"__echo")).SetObject("arguments", mcp.Object{})
		if err := r.agent().ask(ctx, "", "tools/call", params, &result); err != nil {
			return err
		}
		if result.IsError || result.Content == nil {
			return fmt.Errorf("the tool has not run: %s", result.Content)
		}
		return nil
	}
}

func (r *edgeRound) list(upstream string) edgeStep {
	return func(ctx context.Context) error {
		var list struct{ Tools []json.RawMessage }
		if err := r.agent().ask(ctx, "?upstreams="+upstream, "tools/list", nil, &list); err != nil {
			return err
		}
		if len(list.Tools) != peer.CatalogTools {
			return fmt.Errorf("the list has %d of %d tools", len(list.Tools), peer.CatalogTools)
		}
		return nil
	}
}

func (r *edgeRound) requireRefusal(ctx context.Context) error {
	err := r.call("plain")(ctx)
	if errors.Is(err, editor.StatusError(http.StatusUnauthorized)) {
		return nil
	}
	return errors.Join(errors.New("the edge has not refused the token"), err)
}

// revokeAtLeader returns once the leader has answered and the edge has refused a call.
func (r *edgeRound) revokeAtLeader(ctx context.Context) error {
	if _, err := r.leader.Admin.Revoke(ctx, wire.RevocationRequest{Kind: "token", ID: r.agentToken}); err != nil {
		return err
	}
	return testnode.Await(ctx, r.requireRefusal)
}

func (r *edgeRound) revokeAtEdge(ctx context.Context) error {
	answer, err := r.edge.Admin.Revoke(ctx, wire.RevocationRequest{Kind: "token", ID: r.agentToken, Wait: true})
	if err == nil && len(answer.Missing) > 0 {
		return fmt.Errorf("the nodes %v have not confirmed", answer.Missing)
	}
	return err
}

func (r *edgeRound) registerAndSignIn(ctx context.Context) (err error) {
	r.signIn, err = editor.NewSignIn(ctx, r.leader.Origin, r.network, r.browser)
	r.editor = editor.New(editor.Config{Balancer: r.toEdge, SignIn: r.signIn, IsModern: true})
	return err
}

// startSession has a new editor initialize a session, open its stream and list the tools.
func (r *edgeRound) startSession(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	outcome := errors.New("the editor has not received a list")
	finish := func(err error) {
		outcome = err
		stop()
	}
	config := editor.Config{Balancer: r.toEdge, SignIn: r.signIn, Tools: peer.CatalogTools, OnList: finish, OnError: finish}
	editor.New(config).Run(ctx, func() {})
	return outcome
}

func (r *edgeRound) callAsPerson(ctx context.Context) error {
	return r.editor.Call(ctx, "account__echo")
}

// awaitRefreshable waits out the first second of an access token, in which the gateway does not replace it.
func awaitRefreshable(ctx context.Context) error { return retry.Sleep(ctx, time.Second) }

func (r *edgeRound) callWithRefusedToken(ctx context.Context) error {
	before := r.catalog.Refreshes()
	r.catalog.RefuseNextToken()
	if err := r.callAsPerson(ctx); err != nil {
		return err
	}
	if r.catalog.Refreshes() == before {
		return errors.New("the gateway has not refreshed the account")
	}
	return nil
}

func (r *edgeRound) readAgent(name string) edgeStep {
	return func(ctx context.Context) error {
		_, _, err := r.edge.Admin.Get(ctx, manifest.KindAgent, name)
		return err
	}
}

func (r *edgeRound) writeAtEdge(ctx context.Context) error {
	_, err := r.edge.Admin.Put(ctx, newAgent(), client.PutOptions{})
	return err
}

func (r *edgeRound) replicateWrite(ctx context.Context) error {
	agent := newAgent()
	if _, err := r.leader.Admin.Put(ctx, agent, client.PutOptions{}); err != nil {
		return err
	}
	return testnode.Await(ctx, r.readAgent(agent.Metadata.Name))
}
