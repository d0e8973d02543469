package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

// resultWay is the way that a call takes: a caller, an endpoint and a redaction, or Caddy. It is a column of the table of CPU per call.
type resultWay struct {
	name      string
	isUser    bool // the caller is a signed-in user with their own account, instead of an agent with a shared key
	isMerged  bool
	jobs      int // if not zero, this many CI jobs take turns as the agent
	redaction *manifest.RedactionSpec
}

var userWay = resultWay{name: "user", isUser: true, isMerged: true}

func resultWays() []resultWay {
	classes := &manifest.RedactionSpec{Classes: []string{"email", "phone", "card"}}
	return []resultWay{
		userWay,
		{name: "user-classes", isUser: true, isMerged: true, redaction: classes},
		{name: "upstream"},
		{name: "mcp", isMerged: true},
		{name: "classes", redaction: classes},
		{name: "field", redaction: &manifest.RedactionSpec{Fields: []string{"$..email"}}},
		{name: "job", isMerged: true, jobs: 1},
		{name: "jobs", isMerged: true, jobs: 10_000},
		{name: caddy},
	}
}

// closers are the nodes of several ways.
type closers []io.Closer

func (c closers) Close() (err error) {
	for _, one := range c {
		err = errors.Join(err, one.Close())
	}
	return err
}

// startWays starts a node for each element of ways.
func startWays(ctx context.Context, program string, upstream *peer.Server, ways []resultWay, w workload) (
	nodes closers, subjects []server, err error,
) {
	for _, way := range ways {
		node, at, err := way.start(ctx, program, upstream, w.after)
		if err != nil {
			return nil, nil, errors.Join(err, nodes.Close())
		}
		nodes = append(nodes, node)
		subject := subjectOf(at, w.protocol)
		if way.isMerged {
			subject = atMergedEndpoint(subject)
		}
		if way.jobs > 0 {
			if err := callAsJobs(ctx, node.(*peer.Gateway), &subject.targets[0], way.jobs, w.scenario(0).request); err != nil {
				return nil, nil, errors.Join(fmt.Errorf("admit the jobs: %w", err), nodes.Close())
			}
		}
		if way.isUser { // an editor lists the tools before it calls one
			if _, err := countTools(ctx, subject.targets[0]); err != nil {
				return nil, nil, errors.Join(fmt.Errorf("list the user's tools: %w", err), nodes.Close())
			}
		}
		subject.name = way.name
		subjects = append(subjects, subject)
	}
	return nodes, subjects, nil
}

// callAsJobs makes a target's calls come from CI jobs in turn. Each job calls once, so that no round pays for verifying its token.
func callAsJobs(ctx context.Context, g *peer.Gateway, target *load.Target, count int, request load.Request) error {
	tokens, err := g.AdmitJobs(ctx, count)
	if err != nil {
		return err
	}
	var calls atomic.Int64
	target.NextToken = func() crypto.Secret { return tokens[calls.Add(1)%int64(count)] }
	client, err := load.Open(ctx, *target, request)
	if err != nil {
		return err
	}
	defer client.Close()
	for range count {
		if err := client.Do(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w resultWay) start(ctx context.Context, program string, upstream *peer.Server, deny *manifest.Rule) (io.Closer, *peer.Server, error) {
	var rules []manifest.Resource
	if w.redaction != nil {
		head := manifest.Envelope{APIVersion: manifest.APIVersion, Kind: manifest.KindRedaction, Metadata: manifest.Metadata{Name: w.name}}
		rules = append(rules, &manifest.Redaction{Envelope: head, Spec: *w.redaction})
	}
	if deny != nil {
		spec := manifest.PolicySpec{Deny: []manifest.Rule{*deny}}
		rules = append(rules, &manifest.Policy{Envelope: envelope(manifest.KindPolicy, "after"), Spec: spec})
	}
	if w.isUser {
		e, err := peer.StartEmployee(ctx, program, upstream, rules...)
		if err != nil {
			return nil, nil, err
		}
		return e, e.Server, nil
	}
	g, err := peer.StartGateway(ctx, program, upstream, rules...)
	if err != nil {
		return nil, nil, err
	}
	return g, g.Server, nil
}
