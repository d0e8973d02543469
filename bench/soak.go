package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// sample is a node's resource usage at one moment.
type sample struct {
	at         time.Duration
	use        peer.Usage
	goroutines int
	disk       int64
}

// benchSoak runs the scenario "soak".
func benchSoak(ctx context.Context, args []string, out io.Writer) error {
	o, err := parseCalls("soak", args)
	if err != nil {
		return err
	}
	if len(o.targets) > 0 {
		return errors.New("soak can inspect only its own gateway: for yours, run the scenario calls and watch the gateway's metrics")
	}
	if err := prepare(o.report); err != nil {
		return err
	}
	b := newBench(out)
	if _, err := b.soak(ctx, o); err != nil {
		return err
	}
	return b.finish(o.report)
}

// soak runs calls for a long time and checks the node for leaks. It returns a description of what grew, or "".
func (b *bench) soak(ctx context.Context, o callOptions) (grew string, err error) {
	s := o.scenario()
	upstream, err := peer.Upstream(peer.Plain)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	g, err := peer.StartGateway(ctx, o.sallyport(), upstream)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	s.rate = cmp.Or(s.rate, 500)
	s.name = fmt.Sprintf("soak, %s", s.name)
	watching, stop := context.WithCancel(ctx)
	samples := make(chan []sample, 1)
	go func() { samples <- watchNode(watching, g, s.length) }()
	run, err := b.measure(ctx, s, subjectOf(g.Server, o.protocol))
	stop()
	seen := <-samples
	if err != nil {
		return "", err
	}
	t := &report.Table{Title: "The node's resource usage under load", Columns: []string{
		"AFTER", "MEMORY", "GOROUTINES", "FILES", "THREADS", "DISK",
	}}
	for _, one := range seen {
		t.Rows = append(t.Rows, []string{
			one.at.Round(time.Second).String(), fmt.Sprintf("%d MB", one.use.Memory>>20), fmt.Sprint(one.goroutines), fmt.Sprint(one.use.Files),
			fmt.Sprint(one.use.Threads), fmt.Sprintf("%d MB", one.disk>>20),
		})
	}
	b.Tables = append(b.Tables, t)
	if grew = growth(seen); grew != "" {
		b.note("Soak: %s. Run with a larger -length to see whether the growth continues.", grew)
	}
	if len(seen) > 1 && run.Requests > 0 {
		b.note("Soak: the audit and the state took %d bytes of disk for each call.", (seen[len(seen)-1].disk-seen[0].disk)/run.Requests)
	}
	return grew, nil
}

const soakSamples = 20

func watchNode(ctx context.Context, g *peer.Gateway, length time.Duration) (all []sample) {
	began := time.Now()
	for range retry.ExactTicks(ctx, max(length/soakSamples, time.Second)) {
		one := sample{at: time.Since(began), goroutines: goroutines(ctx, g.Server), disk: sizeOf(g.Data())}
		one.use, _ = g.Usage() // a dead node already shows up as failed requests
		all = append(all, one)
	}
	return all
}

// growth compares the last sample with the middle one. Growth in the second half is not explained by warm-up.
func growth(all []sample) string {
	const fewest, factor = 8, 1.25
	if len(all) < fewest {
		return ""
	}
	middle, last := all[len(all)/2], all[len(all)-1]
	var grown []string
	for _, c := range []struct {
		what         string
		before, then float64
	}{
		{"memory", float64(middle.use.Memory), float64(last.use.Memory)},
		{"the number of goroutines", float64(middle.goroutines), float64(last.goroutines)},
		{"the number of open files", float64(middle.use.Files), float64(last.use.Files)},
	} {
		if c.then > c.before*factor {
			grown = append(grown, fmt.Sprintf("%s grew by %.0f%% in the second half", c.what, 100*(c.then/c.before-1)))
		}
	}
	return strings.Join(grown, ", ")
}

// goroutines reads a node's goroutine count from its metrics, and returns 0 on failure.
func goroutines(ctx context.Context, s *peer.Server) int {
	metrics, _ := readMetrics(ctx, s)
	return int(metrics["go_goroutines"])
}

// readMetrics returns the values of a node's metrics that have no labels.
func readMetrics(ctx context.Context, s *peer.Server) (map[string]float64, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.Ops+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("read the metrics: status %d", resp.StatusCode)
	}
	metrics := map[string]float64{}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil && !strings.Contains(name, "{") {
			metrics[name] = value
		}
	}
	return metrics, lines.Err()
}

func sizeOf(dir string) (total int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // files may disappear during the walk
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}
