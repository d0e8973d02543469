package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// benchTools measures the accuracy and latency of find_tools through a node.
func benchTools(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("tools", flag.ContinueOnError)
	program := flags.String("sallyport", "bin/sallyport", "path of the sallyport binary")
	if err := flags.Parse(args); err != nil {
		return err
	}
	servers := corpus.Servers()
	err := withTools(ctx, *program, servers, func(c *toolClient) error { return c.quality(ctx, out) })
	if err != nil {
		return err
	}
	const instances, variants = 5, 9
	many, count := map[string][]corpus.Tool{}, 0
	for name, tools := range servers {
		for i := range instances * variants {
			for _, tool := range tools {
				server := fmt.Sprint(name, "-", i%instances)
				tool.Name += fmt.Sprint("_v", i)
				many[server], count = append(many[server], tool), count+1
			}
		}
	}
	return withTools(ctx, *program, many, func(c *toolClient) error {
		var times []time.Duration
		for range 5 {
			for query := range corpus.Tasks {
				began := time.Now()
				if _, err := c.find(ctx, query); err != nil {
					return err
				}
				times = append(times, time.Since(began))
			}
		}
		fmt.Fprintf(out, "%d tools of %d upstreams: the first search %s, others %s (median / 99th percentile; wanted: under 5 ms)\n",
			count, len(many), times[0].Round(time.Millisecond), spread(times[1:]))
		return nil
	})
}

// toolClient is a minimal MCP client for the merged endpoint /mcp.
type toolClient struct {
	origin, token string
	http          *http.Client
}

// withTools starts a node in front of stub upstreams that list the given tools, and calls use with a client for it.
func withTools(ctx context.Context, program string, servers map[string][]corpus.Tool, use func(*toolClient) error) (err error) {
	listing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ ID json.RawMessage }
		_ = json.NewDecoder(r.Body).Decode(&in)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"jsonrpc": "2.0", "id": in.ID, "result": map[string]any{ // also for server/discover
			"resultType": "complete", "supportedVersions": []string{"2026-07-28"}, "capabilities": map[string]any{},
			"tools": servers[r.URL.Path[1:]],
		}})
	}))
	defer listing.Close()
	documents := []manifest.Resource{&manifest.Agent{Envelope: envelope(manifest.KindAgent, "Seeker")}}
	for name := range servers {
		documents = append(documents,
			&manifest.Upstream{Envelope: envelope(manifest.KindUpstream, name), Spec: manifest.UpstreamSpec{URL: listing.URL + "/" + name}},
			policyOf(name, fmt.Sprintf(`permit (principal == Agent::"Seeker", action, resource in Upstream::%q);`, name)))
	}
	g, err := peer.StartGateway(ctx, program, &peer.Server{URL: listing.URL}, documents...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	issued, err := g.Admin.IssueToken(ctx, wire.TokenRequest{Agent: "Seeker"})
	if err != nil {
		return err
	}
	network := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: g.Roots}, ForceAttemptHTTP2: true}
	defer network.CloseIdleConnections()
	return use(&toolClient{g.Origin, issued.Text, &http.Client{Transport: network}})
}

func (c *toolClient) quality(ctx context.Context, out io.Writer) error {
	tasks, first, five := 0, 0, 0
	for query, want := range corpus.Tasks {
		found, err := c.find(ctx, query)
		if err != nil {
			return err
		}
		switch tasks++; slices.IndexFunc(found, func(t corpus.Tool) bool { return t.Name == want }) {
		case -1:
			fmt.Fprintf(out, "not found: %s, for %q\n", want, query)
		case 0:
			first, five = first+1, five+1
		default:
			five++
		}
	}
	var whole, short json.RawMessage
	if err := errors.Join(c.ask(ctx, "", "tools/list", nil, &whole), c.ask(ctx, "?tools=search", "tools/list", nil, &short)); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nof %d model-labelled tasks: the right tool first in %d, among the first five in %d (wanted: 90)\n", tasks, first, five)
	fmt.Fprintln(out, "the ranking was tuned on these tools, so real searches find fewer")
	fmt.Fprintf(out, "tools/list: %d bytes, with search %d, which is 1/%d (wanted: 1/20)\n", len(whole), len(short), len(whole)/len(short))
	return nil
}

func (c *toolClient) find(ctx context.Context, query string) ([]corpus.Tool, error) {
	var result struct {
		StructuredContent struct {
			Tools       []corpus.Tool
			Unavailable map[string]string
		}
	}
	params := mcp.Object{}.Set("name", mcp.Quote("find_tools")).SetObject("arguments", mcp.Object{}.Set("query", mcp.Quote(query)))
	err := c.ask(ctx, "?tools=search", "tools/call", params, &result)
	for upstream, why := range result.StructuredContent.Unavailable {
		err = fmt.Errorf("%s was not searched: %s", upstream, why)
	}
	return result.StructuredContent.Tools, err
}

func (c *toolClient) ask(ctx context.Context, query, method string, params mcp.Object, result any) error {
	envelope := mcp.Envelope{Client: []byte(`{"name":"bench","version":"1"}`), Capabilities: []byte("{}")}
	header, body := envelope.Request([]byte("1"), method, params)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.origin+"/mcp"+query, body.Reader())
	if err != nil {
		return err
	}
	r.Header = header
	header.Set("Authorization", "Bearer "+c.token)
	header.Set("Content-Type", "application/json")
	header.Set("Accept", "application/json, text/event-stream")
	if name, ok := params.Text("name"); ok {
		header.Set(mcp.HeaderName, name)
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var answer struct{ Result, Error json.RawMessage }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Result == nil {
		return errors.Join(err, fmt.Errorf("%s: %w %s", method, editor.StatusError(resp.StatusCode), answer.Error))
	}
	return json.Unmarshal(answer.Result, result)
}
