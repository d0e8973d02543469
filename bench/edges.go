package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// benchEdges measures the leader's CPU cost per number of edges. The edges run in another process, so this process's CPU time is the
// leader's. The edges serve no calls and do not gossip. Key rotation is not timed: with 1,000 edges, each of its steps is a log entry of
// about 1.4 MB.
func benchEdges(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("edges", flag.ContinueOnError)
	counts := flags.String("edges", "50,200,1000", "comma-separated numbers of edges to measure")
	inRaft := flags.Int("raft", 0, "how many edges are members of the Raft group (default: as in a real cluster)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	fmt.Fprint(out, "CPU of one voter, which is the leader and sends all snapshots; preset one-region, no gossip.\n\n")
	const columns = "%-6v %-22v %-18v %-18v %-22v %v\n"
	fmt.Fprintf(out, columns, "EDGES", "JOIN AND CATCH UP", "AT REST", "A WRITE A SECOND", "REVOCATION, CPU", "CONFIRMED BY ALL")
	for text := range strings.SplitSeq(*counts, ",") {
		edges, err := strconv.Atoi(text)
		if err != nil || edges < 1 {
			return fmt.Errorf("-edges %s: give numbers such as 50,200", *counts)
		}
		row, err := leaderCost(ctx, edges, *inRaft)
		if err != nil {
			return fmt.Errorf("%d edges: %w", edges, err)
		}
		fmt.Fprintf(out, columns, row...)
	}
	return nil
}

func leaderCost(ctx context.Context, edges, inRaft int) (row []any, err error) {
	const seconds, revocations = 8, 5
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	g, err := newGroup(ctx, size{voters: 1, inRaft: inRaft})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	before := cpuUsed()
	stop, err := g.startPeers(ctx, edges, raftfsm.RoleEdge)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	joining := (cpuUsed() - before) / time.Duration(edges)
	idle, err := cpuDuring(func() error { return retry.Sleep(ctx, seconds*time.Second) })
	if err != nil {
		return nil, err
	}
	busy, err := cpuDuring(func() (err error) {
		for i := 0; i < seconds && err == nil; i++ {
			err = errors.Join(g.put(ctx, "warm"), retry.Sleep(ctx, time.Second))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	before = cpuUsed()
	times, err := g.revocations(ctx, revocations)
	if err != nil {
		return nil, err
	}
	revoking := (cpuUsed() - before) / revocations
	return []any{
		edges, fmt.Sprint(joining.Round(time.Millisecond), " an edge"), fmt.Sprintf("%.0f%% of a core", idle),
		fmt.Sprintf("%.0f%% of a core", busy), revoking.Round(time.Millisecond), spread(times),
	}, nil
}

func cpuUsed() time.Duration {
	var ru syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &ru); err != nil {
		return 0
	}
	return time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
}

// cpuDuring returns this process's CPU use while f runs, in percent of one core.
func cpuDuring(f func() error) (float64, error) {
	before, began := cpuUsed(), time.Now()
	if err := f(); err != nil {
		return 0, err
	}
	return 100 * float64(cpuUsed()-before) / float64(time.Since(began)), nil
}

// startPeers runs count nodes in another process, and waits until they have joined.
func (g *group) startPeers(ctx context.Context, count int, role raftfsm.NodeRole) (stop func() error, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.CommandContext(ctx, program, "peers", filepath.Join(g.dir, "peers"), g.nodes[0].ClusterAddr())
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	answers, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the other nodes: %w", err)
	}
	stop = func() error { return errors.Join(in.Close(), cmd.Wait()) }
	lines := bufio.NewScanner(answers)
	for i := range count + 1 {
		text := "" // the empty line starts the nodes
		if i < count {
			if text, err = g.token(ctx, role); err != nil {
				return nil, errors.Join(err, stop())
			}
		}
		if _, err := fmt.Fprintln(in, text); err != nil {
			return nil, errors.Join(err, stop())
		}
		if !lines.Scan() || lines.Text() != "in" {
			return nil, errors.Join(errors.New("a node failed to join the cluster"), stop())
		}
	}
	return stop, retry.Sleep(ctx, 3*time.Second)
}

// runPeers is the process that startPeers launches. It joins one node for each token read from in. The nodes start only after an empty
// line, because every running node would otherwise have to apply each later join. They run until in is closed.
func runPeers(ctx context.Context, dir, address string, in io.Reader, out io.Writer) (err error) {
	g := &group{dir: dir}
	defer func() { err = errors.Join(err, g.close()) }()
	var joined []cluster.Config
	tokens := bufio.NewScanner(in)
	for tokens.Scan() && tokens.Text() != "" {
		cfg, err := g.join(ctx, fmt.Sprint("peer-", len(joined)), tokens.Text(), address)
		if err != nil {
			return err
		}
		joined = append(joined, cfg)
		fmt.Fprintln(out, "in")
	}
	const atOnce = 100
	for some := range slices.Chunk(joined, atOnce) {
		for _, cfg := range some {
			if err := g.start(cfg); err != nil {
				return err
			}
		}
		for _, n := range g.nodes {
			if err := n.Freshness().Wait(ctx); err != nil {
				return err
			}
		}
	}
	fmt.Fprintln(out, "in")
	tokens.Scan()
	return tokens.Err()
}
