package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// benchFlags describe the load of `sallyport bench`.
type benchFlags struct {
	plan          load.Plan
	era, protocol string
}

func (a *app) bench() *cobra.Command {
	var found connection
	var whole string
	f := benchFlags{era: "modern", protocol: "h2"}
	c := &cobra.Command{
		Use:   "bench SERVER/TOOL [NAME=VALUE...]",
		Short: "Load-test the gateway by calling one tool many times",
		Long: `Call one tool many times, and report the rate, the latency, the gateway's overhead, and failures by cause. The tool really
runs each time, and every call is audited and counts against limits. Give the token and arguments as for "sallyport call".
SERVER/TOOL is called at /mcp/SERVER. A name printed by "tools" is called at /mcp.

With --rate, latency counts from when a call was due, so it includes the backlog after a stall.
Ctrl-C stops the load and prints the report. The exit status is 0 only if all calls were sent and succeeded.`,
		Args: args(1, -1, "the tool as SERVER/TOOL, then its arguments as NAME=VALUE"),
		RunE: func(c *cobra.Command, given []string) error {
			if err := f.complete(c.Flags().Changed); err != nil {
				return err
			}
			arguments, err := readToolArguments(c, given[1:], whole)
			if err != nil {
				return err
			}
			access, endpoint, tool, err := found.findTool(c, given[0])
			if err != nil {
				return err
			}
			if upstream, _, _ := toolName(given[0]); given[0] != upstream+"/"+tool {
				endpoint, tool = listEndpoint(access), given[0] // "call" may take a shortcut, but the endpoint affects what is measured
			}
			request := load.Request{Method: "tools/call", Tool: tool, Arguments: string(arguments), Legacy: f.era == "legacy"}
			if !request.Legacy {
				request.Params = a.findHeaderParams(c.Context(), access, endpoint, tool)
			}
			target := load.Target{URL: endpoint, Token: access.Token, Roots: access.RootCAs, ServerName: access.ServerName, Protocol: f.protocol}
			return a.runBench(c, f, target, request)
		},
	}
	found.flags(c)
	c.Flags().StringVar(&whole, "arg-json", "", "all arguments as one JSON object, - for stdin")
	c.Flags().DurationVarP(&f.plan.Length, "duration", "d", 10*time.Second, "how long to keep sending calls")
	c.Flags().Int64VarP(&f.plan.Total, "calls", "n", 0, "stop after this many calls, instead of after the default duration")
	c.Flags().Float64Var(&f.plan.Rate, "rate", 0, "calls to start per second (default: a new one whenever one ends)")
	c.Flags().IntVarP(&f.plan.Workers, "concurrency", "c", 0, "maximum concurrent calls (default: 10, or more to suit --rate and --clients)")
	c.Flags().IntVar(&f.plan.Connections, "clients", 0, "number of clients, each with its own connections (default: up to 10)")
	c.Flags().DurationVar(&f.plan.Timeout, "timeout", 30*time.Second, "how long a call may go unanswered before it counts as failed")
	choiceFlag(c, &f.era, "era", "MCP version (modern is 2026, legacy is 2025)", "modern", "legacy")
	choiceFlag(c, &f.protocol, "protocol", "HTTP version", load.Protocols()...)
	return c
}

// complete fills in the defaults that depend on other flags, and checks the values.
func (f *benchFlags) complete(isSet func(flag string) bool) error {
	const usual, maxForRate, maxWorkers = 10, 1000, 10_000
	p := &f.plan
	if !isSet("concurrency") { // enough to hold the rate while calls take up to two seconds
		p.Workers = max(usual, p.Connections, int(min(2*p.Rate, maxForRate)))
	}
	if !isSet("clients") {
		p.Connections = min(usual, p.Workers)
	}
	switch {
	case isSet("rate") && (math.IsNaN(p.Rate) || p.Rate < 0.01 || p.Rate > 1e6):
		return usagef("--rate must be between 0.01 and a million calls per second")
	case isSet("calls") && p.Total < 1:
		return usagef("--calls must be at least 1")
	case p.Length <= 0 || p.Timeout <= 0:
		return usagef("--duration and --timeout must be positive, such as 30s")
	case p.Workers < 1 || p.Workers > maxWorkers:
		return usagef("--concurrency must be between 1 and %d", maxWorkers)
	case p.Connections < 1 || p.Connections > p.Workers:
		return usagef("--clients must be between 1 and --concurrency")
	case f.era == "" || f.protocol == "":
		return usagef("--era and --protocol cannot be empty")
	}
	if isSet("calls") && !isSet("duration") {
		p.Length = 0
	}
	return nil
}

// findHeaderParams returns the arguments that a tool requires in headers too. If the tool is not listed, its calls show the reason.
func (a *app) findHeaderParams(ctx context.Context, access profile.Access, endpoint, tool string) []mcp.Param {
	ctx, network, done := openNetwork(ctx, access)
	defer done()
	params, _ := mcpclient.Client{Transport: network, Endpoint: endpoint, Token: access.Token, Version: a.version}.ToolParams(ctx, tool)
	return params
}

func (a *app) runBench(c *cobra.Command, f benchFlags, target load.Target, request load.Request) error {
	request.Timings = load.NewTimings()
	plan := f.plan
	progress := benchProgress{out: c.ErrOrStderr(), isTerminal: isTerminal(c.ErrOrStderr())}
	plan.Watch = progress.show
	plan.Connect = func(ctx context.Context, _ int) (load.Conn, error) { return connectBenchClient(ctx, target, request) }
	note(c, "Calling %s at %s %s.", request.Tool, target.URL, describeLoad(plan))
	note(c, "The tool really runs each time. Ctrl-C stops and reports.")
	outcome, err := load.Run(c.Context(), plan)
	if isProtocolRefused(err) && !c.Flags().Changed("protocol") { // Run fails only before its first call
		note(c, "This address does not offer HTTP/2, so the calls use HTTP/1.1.")
		target.Protocol = "h1"
		outcome, err = load.Run(c.Context(), plan)
	}
	progress.clear()
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s did not answer over %s: check the address, or try another --protocol", target.URL, target.Protocol)
	}
	if err != nil {
		return fmt.Errorf("connect to %s with --protocol %s: %w", target.URL, target.Protocol, err)
	}
	report := benchReport{
		Tool: request.Tool, URL: target.URL, Era: f.era, Protocol: target.Protocol, Clients: plan.Connections, Concurrency: plan.Workers,
		Rate: plan.Rate, Interrupted: c.Context().Err() != nil,
	}
	report.summarize(outcome, request.Timings)
	return errors.Join(a.print(c, report, report.write), report.verdict())
}

// isProtocolRefused reports whether a TLS server has refused the HTTP version, as nginx refuses HTTP/2 by default. It compares texts,
// because crypto/tls does not export the type of a received alert.
func isProtocolRefused(err error) bool {
	const noApplicationProtocol = tls.AlertError(120)
	return err != nil && strings.Contains(err.Error(), noApplicationProtocol.Error())
}

// connectBenchClient completes a client's handshakes without running the tool, so that the report counts every call.
func connectBenchClient(ctx context.Context, target load.Target, request load.Request) (load.Conn, error) {
	client, err := load.Open(ctx, target, request)
	if err != nil {
		return nil, err
	}
	if request.Legacy {
		return client, nil
	}
	if err := client.Discover(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

func describeLoad(p load.Plan) string {
	pace := fmt.Sprintf("%d at once", p.Workers)
	if p.Rate > 0 {
		pace = fmt.Sprintf("%g per second", p.Rate)
	}
	switch {
	case p.Total == 0:
		return fmt.Sprintf("for %s, %s", p.Length, pace)
	case p.Length == 0:
		return fmt.Sprintf("%d times, %s", p.Total, pace)
	}
	return fmt.Sprintf("up to %d times in %s, %s", p.Total, p.Length, pace)
}
