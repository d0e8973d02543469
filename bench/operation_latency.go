package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// scale is the number of records of each kind on a node.
type scale struct {
	name                                string
	upstreams, agents, policies, audits int
}

// scales grow tenfold. The largest is ten times what we expect of the first large deployments.
var scales = []scale{{"S", 10, 30, 50, 20_000}, {"M", 100, 300, 500, 200_000}, {"10 x M", 1000, 3000, 5000, 2_000_000}}

// job is an interactive operation whose latency should not depend on how many records the node has.
type job struct {
	name string
	do   func(context.Context, *sized) error
	// grows marks an operation whose own input grows with the number of documents.
	grows bool
}

// sized is a running node that holds the numbers of records given by a scale.
type sized struct {
	*peer.Gateway
	scale
	documents []manifest.Resource
	narrow    string // the token of an agent that may use only two upstreams
	http      http.Client
	round     int
}

func jobs() []job {
	return []job{
		{name: "apply all documents, unchanged", grows: true, do: func(ctx context.Context, n *sized) error {
			_, err := n.Admin.Change(ctx, client.Change{Documents: n.documents, ChangeMode: wire.ChangeMode{DryRun: true}})
			return err
		}},
		{name: "change one policy", do: func(ctx context.Context, n *sized) error {
			n.round++
			changed := []manifest.Resource{
				policyOf("p0", fmt.Sprintf(`permit (principal in Role::"r0", action, resource) when { resource.name like "%d*" };`, n.round)),
			}
			if _, err := n.Admin.Change(ctx, client.Change{Documents: changed, ChangeMode: wire.ChangeMode{DryRun: true}}); err != nil {
				return err
			}
			if _, err := n.Admin.Change(ctx, client.Change{Documents: changed}); err != nil {
				return err
			}
			_, err := n.Admin.CheckPolicy(ctx, wire.PolicyRequest{Agent: "a0", Upstream: "u0", Item: "x", Action: "tools/call", Era: "modern"})
			return err
		}},
		{name: "the newest 100 records of a day", do: search(client.AuditQuery{Limit: 100})},
		{name: "the newest 100 of an agent that is seldom used", do: search(client.AuditQuery{Agent: "Rare", Limit: 100})},
		{name: "one record by its trace", do: search(client.AuditQuery{Trace: fmt.Sprintf("%032x", 7), Limit: 100})},
		{name: "the tools at /mcp of an agent with two upstreams", do: listTools},
	}
}

func search(q client.AuditQuery) func(context.Context, *sized) error {
	return func(ctx context.Context, n *sized) error {
		found, err := n.Admin.SearchAudit(ctx, q)
		if err == nil && len(found.Records) == 0 {
			err = errors.New("the audit search found no records")
		}
		return err
	}
}

// jobs measures the latency of each interactive operation on nodes with more and more records.
func (s *suite) jobs(ctx context.Context) (err error) {
	upstream, err := peer.Upstream(peer.Plain)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	least := scales[0]
	table := &report.Table{Title: fmt.Sprintf("Latency of common operations by scale: "+
		"S is %d upstreams, %d agents, %d policies and %d audit records, and each further column has ten times as many",
		least.upstreams, least.agents, least.policies, least.audits), Columns: []string{"JOB"}}
	took := make([][]time.Duration, len(jobs()))
	memory := []string{"memory of the node"}
	for _, size := range scales {
		s.say("a node at scale %s", size.name)
		table.Columns = append(table.Columns, size.name)
		n, err := fillTo(ctx, s.sallyport(), upstream, size)
		if err != nil {
			return err
		}
		for i, j := range jobs() {
			t, err := leastTime(ctx, n, j)
			if err != nil {
				return errors.Join(fmt.Errorf("%s: %w", j.name, err), n.Close())
			}
			took[i] = append(took[i], t)
		}
		used, err := n.Usage()
		if err := errors.Join(err, n.Close()); err != nil {
			return err
		}
		memory = append(memory, fmt.Sprintf("%d MB", used.Memory>>20))
	}
	table.Columns = append(table.Columns, "GROWTH")
	for i, j := range jobs() {
		row := []string{j.name}
		for _, t := range took[i] {
			row = append(row, t.Round(100*time.Microsecond).String())
		}
		last := len(took[i]) - 1
		growth := float64(took[i][last]) / float64(took[i][last-1])
		table.Rows = append(table.Rows, append(row, fmt.Sprintf(times, growth)))
		limit := 5.0
		if j.grows {
			limit = 15 // the job's input grows tenfold, and cache misses add to that
		}
		s.goal(j.name+", at ten times the size", times, growth, limit, false)
	}
	table.Rows = append(table.Rows, append(memory, ""))
	s.Tables = append(s.Tables, table)
	return nil
}

func leastTime(ctx context.Context, n *sized, j job) (least time.Duration, err error) {
	const rounds = 5
	for range rounds {
		began := time.Now()
		if err := j.do(ctx, n); err != nil {
			return 0, err
		}
		if took := time.Since(began); least == 0 || took < least {
			least = took
		}
	}
	return least, nil
}

func envelope(k manifest.Kind, name string) manifest.Envelope {
	return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
}

func policyOf(name, text string) manifest.Resource {
	return &manifest.Policy{Envelope: envelope(manifest.KindPolicy, name), Spec: manifest.PolicySpec{Cedar: text}}
}

// fillTo starts a node and loads the given numbers of records into it.
func fillTo(ctx context.Context, program string, upstream *peer.Server, size scale) (n *sized, err error) {
	g, err := peer.StartGateway(ctx, program, upstream)
	if err != nil {
		return nil, err
	}
	n = &sized{Gateway: g, scale: size}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("fill a node: %w", err), g.Close())
		}
	}()
	for i := range size.upstreams {
		n.documents = append(n.documents, &manifest.Upstream{
			Envelope: envelope(manifest.KindUpstream, fmt.Sprint("u", i)), Spec: manifest.UpstreamSpec{URL: upstream.URL},
		})
	}
	for i := range size.agents {
		n.documents = append(n.documents, &manifest.Agent{
			Envelope: envelope(manifest.KindAgent, fmt.Sprint("a", i)), Spec: manifest.AgentSpec{Roles: []string{fmt.Sprint("r", i%50)}},
		})
	}
	n.documents = append(n.documents, &manifest.Agent{Envelope: envelope(manifest.KindAgent, "Narrow")})
	for i := range size.policies {
		n.documents = append(n.documents, policyOf(fmt.Sprint("p", i),
			fmt.Sprintf(`permit (principal in Role::"r%d", action, resource in Upstream::"u%d");`, i%50, i%size.upstreams)))
	}
	n.documents = append(
		n.documents,
		policyOf("narrow", `permit (principal == Agent::"Narrow", action, resource) when { resource in [Upstream::"u1", Upstream::"u2"] };`),
	)
	if _, err := g.Admin.Change(ctx, client.Change{Documents: n.documents}); err != nil {
		return n, err
	}
	issued, err := g.Admin.IssueToken(ctx, wire.TokenRequest{Agent: "Narrow"})
	if err != nil {
		return n, err
	}
	n.narrow, n.http.Transport = issued.Text, &http.Transport{TLSClientConfig: &tls.Config{RootCAs: g.Roots}, ForceAttemptHTTP2: true}
	status, err := g.Admin.Status(ctx)
	if err != nil {
		return n, err
	}
	return n, g.Pause(ctx, func() error { return writeAudit(filepath.Join(g.Data(), "audit"), status.ID, size.audits) })
}

// writeAudit adds several weeks of calls to a node's audit log. A hundred of the oldest belong to the agent "Rare".
func writeAudit(dir, node string, records int) error {
	log, err := audit.Open(audit.Config{Dir: dir, Node: node})
	if err != nil {
		return err
	}
	at, step := time.Now().Add(-30*24*time.Hour), 20*24*time.Hour/time.Duration(records)
	for i := range records {
		r := audit.Record{
			Time: at.Add(time.Duration(i) * step), ID: fmt.Sprintf("%026d", i), Kind: auditrecord.KindUse, Agent: fmt.Sprint("a", i%30),
			Token:    fmt.Sprint("gt-", i%90),
			Upstream: "u1", Method: "tools/call", Item: "read", Era: "modern", Decision: auditrecord.Allowed, Policies: []string{"p1"},
			Trace: fmt.Sprintf("%032x", i),
		}
		if i < 2000 && i%20 == 0 {
			r.Agent = "Rare"
		}
		if log.Note(r); i%1000 == 0 {
			if _, err := log.Head(); err != nil { // keeps queued records from piling up in memory
				return err
			}
		}
	}
	return errors.Join(log.Compress(), log.Close())
}

// listTools lists the tools at /mcp as the agent that may use only two upstreams.
func listTools(ctx context.Context, n *sized) error {
	var list struct{ Tools []json.RawMessage }
	err := (&toolClient{n.Origin, n.narrow, &n.http}).ask(ctx, "", "tools/list", nil, &list)
	if err == nil && len(list.Tools) == 0 {
		err = errors.New("tools/list returned no tools")
	}
	return err
}
