// Command sallyport-bench generates load and measures gateways: either ones that it starts on this machine, or any URL that it is given.
// README.md explains the scenarios, and docs/review/benchmarks.md has the figures.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/watch"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "sallyport-bench: %v\n", err)
		os.Exit(1)
	}
}

const usage = `usage: sallyport-bench [SCENARIO] [flags]

  suite      a short run of all but population, editors, churn, busy, regions, edges, tools, rest, refresh and restore (default)
  calls      requests to a gateway: its own, or any URL
  compare    the same load on several gateways in turn
  results    CPU per call for results of 400 bytes to 200 kB, also redacted, compared with other proxies
  rates      CPU and wakeups of an idle node, and of small calls at 20, 200 and 2,000 a second and at full load
  company    a user with 50 groups, a JWT and an OAuth account, among 500 rules and 400 upstreams
  population people who sign in and leave their editors connected to three nodes
  editors    the cost of an editor's start, return and idle time, compared with another build
  churn      editors that come and go, refreshes and edits for hours, watching the heaps of three nodes
  busy       bursts of handshakes, results, lists and starting editors at the leader of three small nodes
  links      results and uploads over a slow link that loses packets, compared with a reverse proxy
  redaction  CPU of redacting 200 kB of JSON, with and without matches, compared with another build
  regions    round trips of each operation at a distant edge, and the time until writes resume with each preset
  streams    memory per open stream, and with results of 100 MiB
  cluster    commits, revocations and elections by the size of a cluster
  edges      the leader's CPU use with 50, 200 and 1,000 edges
  tools      how well and how fast a search finds tools
  rest       CPU per call of a REST API, compared with an MCP server and FastMCP; adding descriptions of 1 and 10 MB
  scale      CPU of each command, API route and page with 200 and 2,000 resources, beside the size of its output
  refresh    many credentials that need a refresh at about the same time
  failover   calls while the leader dies
  soak       calls for hours, watching the node's memory, goroutines, open files and disk
  size       nodes with 100,000 people, through joins, a night, a morning, a day, a snapshot, a restart, a backup and leavers
  restore    loading the snapshot of a company's people

sallyport-bench SCENARIO -h lists the flags. Load stays on this machine unless you give a URL.
A failed call or a missed -rate gives exit status 1.
So does a missed goal of suite, results, rates, company, links, redaction, rest or streams.`

func run(ctx context.Context, args []string) error {
	scenario := "suite"
	if len(args) > 0 {
		scenario, args = args[0], args[1:]
	}
	scenarios := map[string]func(context.Context, []string, io.Writer) error{
		"suite": benchSuite, "calls": benchCalls, "compare": benchCompare, "failover": benchFailover, "soak": benchSoak, "size": benchSize,
		"busy":       benchBusy,
		"edges":      benchEdges,
		"tools":      benchTools,
		"results":    benchResults,
		"rates":      benchRates,
		"rest":       benchREST,
		"scale":      benchScale,
		"links":      benchLinks,
		"lossy":      benchLinks, // an alias of "links"
		"redaction":  benchRedaction,
		"regions":    benchRegions,
		"streams":    benchStreams,
		"company":    benchCompany,
		"population": benchPopulation,
		"editors":    benchEditors,
		"churn":      benchChurn,
		"cluster":    plain(func(ctx context.Context, out io.Writer) error { return benchCluster(ctx, out, false) }),
		"restore":    benchRestore,
		"refresh": func(ctx context.Context, args []string, out io.Writer) error {
			s, err := parseStorm(args)
			if err != nil {
				return err
			}
			return benchStorm(ctx, s, out)
		},
		// Internal subcommands, which the scenarios run as child processes.
		"serve": func(ctx context.Context, args []string, out io.Writer) error {
			return peer.Serve(ctx, args, os.Stdin, out)
		},
		"watch": plain(func(ctx context.Context, out io.Writer) error { return watch.Serve(ctx, os.Stdin, out) }),
		"peers": func(ctx context.Context, args []string, out io.Writer) error {
			if len(args) != 2 {
				return errors.New("peers needs a directory and a cluster address")
			}
			return runPeers(ctx, args[0], args[1], os.Stdin, out)
		},
		"endpoint": func(_ context.Context, args []string, out io.Writer) error {
			if len(args) != 4 {
				return errors.New("endpoint needs a latency, a lifetime, a limit and sizes")
			}
			s, err := parseStorm([]string{"-latency", args[0], "-life", args[1], "-limit", args[2], "-sizes", args[3]})
			if err != nil {
				return err
			}
			return runEndpoint(s, os.Stdin, out)
		},
	}
	if scenario == "-h" || scenario == "--help" || scenario == "help" {
		fmt.Println(usage)
		return nil
	}
	f, ok := scenarios[scenario]
	if !ok {
		return fmt.Errorf("there is no scenario %q\n%s", scenario, usage)
	}
	err := f(ctx, args, os.Stdout)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	return err
}

// plain adapts a scenario that has no flags.
func plain(f func(context.Context, io.Writer) error) func(context.Context, []string, io.Writer) error {
	return func(ctx context.Context, args []string, out io.Writer) error {
		if len(args) > 0 {
			return fmt.Errorf("%q: this scenario has no flags", args[0])
		}
		return f(ctx, out)
	}
}
