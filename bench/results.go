package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The names of the baselines, as package peer gives them.
const (
	reverseProxy = "reverse proxy"
	caddy        = "caddy"
)

// workload is a kind of call. It is a row of the table of CPU per call.
type workload struct {
	name, protocol string
	shape          string // of the result; without one, the result has 400 bytes
	bytes          int
	framing        peer.Framing
	transport      peer.Transport
	isLegacy       bool           // the client and the upstream have sessions
	ways           []string       // the names of the ways in which it is measured
	after          *manifest.Rule // a deny rule that remembers earlier calls, or nil
}

// The sizes of results, besides 400 bytes.
const medium, large = 20_000, 200_000

func workloads() []workload { return slices.Concat(userWorkloads(), agentWorkloads()) }

// userWorkloads are the calls of an employee's editor to an upstream with TLS, which answers with an event as the official SDKs do.
// The client and the upstream use the same version of HTTP, and the same era of MCP.
func userWorkloads() (all []workload) {
	plain, redacted := []string{"user"}, []string{"user", "user-classes"}
	for _, size := range []workload{
		{name: "400B", ways: plain},
		{name: "20kB", shape: corpus.Records, bytes: medium, ways: redacted},
		{name: "200kB", shape: corpus.Records, bytes: large, ways: redacted},
	} {
		size.framing = peer.AsEvent
		legacy, modern := size, size
		legacy.name += "-session"
		legacy.isLegacy = true
		modern.name += "-tls"
		for _, w := range []workload{legacy, modern} {
			all = append(all, w.withTLS("h2", peer.TLS), w.withTLS("h1", peer.TLSHTTP1))
		}
	}
	return all
}

func (w workload) withTLS(protocol string, transport peer.Transport) workload {
	w.name += "-" + protocol
	w.protocol, w.transport = protocol, transport
	return w
}

// agentWorkloads begins each size with the framings of real servers. The other framings show whether the code is tuned to those.
func agentWorkloads() []workload {
	allWays := []string{"upstream", "mcp", "classes", "field", caddy}
	mainWays := []string{"upstream", "mcp", "classes"}
	onlyUpstream := []string{"upstream"}
	return []workload{
		{name: "400B-event", protocol: "h3", framing: peer.AsEvent, ways: []string{"upstream", "mcp", caddy}},
		{name: "400B-h3", protocol: "h3", ways: []string{"upstream", "mcp", caddy}},
		{name: "400B-beside-rule", protocol: "h3", after: denyAfter("u/send", "u/read"), ways: onlyUpstream},
		{name: "400B-marked", protocol: "h3", after: denyAfter("u/send", "u/echo"), ways: onlyUpstream},
		{name: "400B-guarded", protocol: "h3", after: denyAfter("u/echo", "u/read"), ways: onlyUpstream},
		{name: "400B-h2", protocol: "h2", ways: onlyUpstream},
		{name: "400B-h1", protocol: "h1", ways: onlyUpstream},
		{name: "400B-tls", protocol: "h3", transport: peer.TLS, ways: []string{"user", "upstream", "job", "jobs"}},
		{name: "20kB-chunks", protocol: "h2", shape: corpus.Records, bytes: medium, framing: peer.InChunks, ways: allWays},
		{name: "20kB-event", protocol: "h2", shape: corpus.Records, bytes: medium, framing: peer.AsEvent, ways: mainWays},
		{name: "200kB-chunks", protocol: "h2", shape: corpus.Records, bytes: large, framing: peer.InChunks, ways: allWays},
		{name: "200kB-event", protocol: "h2", shape: corpus.Records, bytes: large, framing: peer.AsEvent, ways: allWays},
		{name: "200kB-length", protocol: "h2", shape: corpus.Records, bytes: large, ways: mainWays},
		{name: "200kB-h3", protocol: "h3", shape: corpus.Records, bytes: large, framing: peer.InChunks, ways: mainWays},
		{name: "200kB-prose", protocol: "h2", shape: corpus.Prose, bytes: large, framing: peer.InChunks, ways: mainWays},
		{name: "200kB-structured", protocol: "h2", shape: corpus.Structured, bytes: large, framing: peer.InChunks, ways: mainWays},
	}
}

// denyAfter returns a rule with the shortest window, which makes a busy caller write a mark every second.
func denyAfter(guarded, earlier string) *manifest.Rule {
	after := &manifest.After{Tools: []string{earlier}, Within: manifest.Duration(raftfsm.MinWithin)}
	return &manifest.Rule{Everyone: true, Tools: []string{guarded}, After: after}
}

// description describes a large workload in words. The flag -only accepts any part of this text, as well as the name.
func (w workload) description() string {
	if w.shape == "" || w.transport != peer.Plain {
		return ""
	}
	text := fmt.Sprintf("%d kB of %s over HTTP/%s", w.bytes/1000, w.shape, strings.TrimPrefix(w.protocol, "h"))
	if w.framing == peer.AsEvent {
		text += ", as an event"
	}
	return text + "."
}

// scenario returns the workload's load. If length is zero, small calls get two seconds, and others one.
func (w workload) scenario(length time.Duration) scenario {
	request := load.Request{Method: "tools/call", Legacy: w.isLegacy}
	if w.isLegacy {
		request.Capabilities = load.EditorCapabilities
	}
	if w.shape != "" {
		request.Tool = "result"
		request.Arguments = fmt.Sprintf(`{"shape":%q,"bytes":%d,"framing":%q}`, w.shape, w.bytes, w.framing)
		request.Bytes = w.bytes / 2
		return scenario{name: w.name, request: request, connections: 4, workers: 16, length: cmp.Or(length, time.Second)}
	}
	request.Tool = "echo"
	request.Arguments = fmt.Sprintf(`{"text":%q,"framing":%q}`, strings.Repeat("y", 64), w.framing)
	return scenario{name: w.name, request: request, connections: 16, workers: 64, length: cmp.Or(length, 2*time.Second)}
}

func (w workload) startUpstream() (*peer.Server, error) {
	if w.isLegacy {
		return peer.LegacyUpstream(w.transport)
	}
	return peer.Upstream(w.transport)
}

// choiceFlag defines a flag that narrows a list to the elements that it names. If describe is not nil, a part of the elements' descriptions
// selects them too.
func choiceFlag[T any](f *flag.FlagSet, flagName string, list *[]T, nameOf, describe func(T) string) {
	var names []string
	for _, element := range *list {
		names = append(names, nameOf(element))
	}
	f.Func(flagName, "measure only these, separated by commas: "+strings.Join(names, ", "), func(value string) error {
		isDescribed := func(element T) bool { return describe != nil && strings.Contains(describe(element), value) }
		if slices.ContainsFunc(*list, isDescribed) {
			*list = slices.DeleteFunc(*list, func(element T) bool { return !isDescribed(element) })
			return nil
		}
		chosen := strings.Split(value, ",")
		for _, name := range chosen {
			if !slices.Contains(names, name) {
				return fmt.Errorf("%q is not one of %s", name, strings.Join(names, ", "))
			}
		}
		*list = slices.DeleteFunc(*list, func(element T) bool { return !slices.Contains(chosen, nameOf(element)) })
		return nil
	})
}

// benchResults runs the scenario "results".
func benchResults(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	chosen := workloads()
	ways := resultWays()
	f := flag.NewFlagSet("sallyport-bench results", flag.ContinueOnError)
	choiceFlag(f, "only", &chosen, func(w workload) string { return w.name }, workload.description)
	choiceFlag(f, "ways", &ways, func(w resultWay) string { return w.name }, nil)
	s.againstFlag(f)
	f.IntVar(&s.rounds, "rounds", s.rounds, "number of rounds; each round measures every target once")
	f.DurationVar(&s.length, "length", 0, "how long a target is measured in each round (default: 2s for 400 bytes, otherwise 1s)")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report, and for a CPU and an allocation profile of each figure")
	if err := s.parse(f, args); err != nil {
		return err
	}
	if s.length != 0 && s.length < time.Second {
		return errors.New("-length must be at least 1s")
	}
	if err := s.results(ctx, chosen, ways, s.callOptions.report); err != nil {
		return err
	}
	return s.finishAndJudge(s.callOptions.report)
}

// results compares each way with the reverse proxy. If profileDir is set, it writes the node's profiles there.
func (s *suite) results(ctx context.Context, all []workload, ways []resultWay, profileDir string) error {
	table := &report.Table{Title: "CPU per call, relative to the reverse proxy", Columns: []string{"CALL", "ERA", "PROXY"}}
	for _, way := range ways {
		table.Columns = append(table.Columns, strings.ToUpper(way.name))
	}
	s.Tables = append(s.Tables, table)
	for _, w := range all {
		listed := slices.DeleteFunc(slices.Clone(ways), func(way resultWay) bool { return !slices.Contains(w.ways, way.name) })
		if len(listed) == 0 {
			s.note("Left out: %s is measured in none of the chosen ways.", w.name)
			continue
		}
		if err := s.measureWorkload(ctx, w, listed, profileDir); err != nil {
			return err
		}
		row := []string{w.name, w.scenario(s.length).era(), fmt.Sprintf("%.0f us", s.Median(w.name, reverseProxy, report.CPU))}
		for _, way := range ways {
			if ratio := s.Ratio(w.name, way.name, reverseProxy, report.CPU); ratio > 0 {
				row = append(row, fmt.Sprintf(times, ratio))
			} else {
				row = append(row, "-")
			}
		}
		table.Rows = append(table.Rows, row)
	}
	return nil
}

func (s *suite) measureWorkload(ctx context.Context, w workload, ways []resultWay, profileDir string) (err error) {
	upstream, err := w.startUpstream()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	proxies := []string{reverseProxy}
	if i := slices.IndexFunc(ways, func(way resultWay) bool { return way.name == caddy }); i >= 0 {
		proxies, ways = append(proxies, caddy), slices.Delete(ways, i, i+1)
	}
	nodes, subjects, err := startWays(ctx, s.sallyport(), upstream, ways, w)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.Close()) }()
	o := callOptions{protocol: w.protocol}
	baselines, stop, err := o.startBefore(ctx, s.bench, upstream, proxies)
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	calls := w.scenario(s.length)
	if s.earlier != "" {
		earlier, earlierWays, startErr := startWays(ctx, s.earlier, upstream, ways, w)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, earlier.Close()) }()
		s.compareWithEarlier(ctx, calls, subjects, earlierWays)
	}
	if err := s.interleave(ctx, s.rounds, calls, append(baselines, subjects...)); err != nil {
		return err
	}
	for _, on := range subjects {
		if err := s.saveProfiles(ctx, calls, on, profileDir, w.name+"-"+on.name); err != nil {
			return err
		}
	}
	return nil
}
