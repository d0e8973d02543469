package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/sallyport-gateway/sallyport/bench/report"
)

// parts maps function name prefixes to the components of a call's cost. The innermost matching frame of a stack decides, so that unlisted
// library code counts towards the component that called it.
var parts = []struct {
	name     string
	own      bool // Sallyport's own code, not a library
	prefixes []string
}{
	{"redaction", true, []string{"sallyport/node/policy/redaction.", "sallyport/internal/keyformat.", "sallyport/internal/textscan."}},
	{"policy", true, []string{"sallyport/node/policy."}},
	{"audit", true, []string{"sallyport/node/audit.", "sallyport/api/auditrecord."}},
	{"authentication", true, []string{
		"sallyport/node/server.verifyOwnToken", "sallyport/node/identity.", "sallyport/node/identity/issuer.",
		"sallyport/node/identity/authserver.",
	}},
	{"telemetry", false, []string{"sallyport/node/telemetry.", "go.opentelemetry.io/"}},
	{"HTTP to the upstream", false, []string{
		"sallyport/transport.(*Call", "sallyport/transport.(*direct", "sallyport/transport.write", "sallyport/transport.checkField",
		"sallyport/transport.(*peeker)", "net/http.(*Transport)", "net/http.(*persistConn)", "net/http.(*transferWriter)",
		"net/http.(*Request).write", "net/http.ReadResponse", "net/http.(*bodyEOFSignal)", "net/http.(*body)",
	}},
	{"routing", false, []string{"net/http.(*ServeMux)", "net/http.(*routingNode)"}},
	{"HTTP/3 and QUIC", false, []string{"github.com/quic-go/"}},
	{"HTTP/2, and HTTP/1.1 to the caller", false, []string{
		"net/http.(*conn)", "net/http.(*http2", "net/http/internal/http2", "golang.org/x/net/http2", "net/http.(*response)",
	}},
	{"the rest of the gateway", true, []string{"sallyport/"}},
	{"garbage collection", false, []string{"runtime.gcBgMarkWorker", "runtime.bgsweep", "runtime.bgscavenge"}},
}

// partOf returns the component that a profile sample belongs to.
func partOf(s *profile.Sample) string {
	for _, l := range s.Location { // innermost frame first
		for _, line := range l.Line {
			function := strings.TrimPrefix(line.Function.Name, "github.com/sallyport-gateway/")
			for _, p := range parts {
				for _, prefix := range p.prefixes {
					if strings.HasPrefix(function, prefix) {
						return p.name
					}
				}
			}
		}
	}
	return "the Go runtime"
}

// byPart sums one sample type of a profile by component.
func byPart(p *profile.Profile, value string) (map[string]int64, error) {
	at := slices.IndexFunc(p.SampleType, func(t *profile.ValueType) bool { return t.Type == value })
	if at < 0 {
		return nil, fmt.Errorf("the profile has no %s", value)
	}
	sums := map[string]int64{}
	for _, s := range p.Sample {
		sums[partOf(s)] += s.Value[at]
	}
	return sums, nil
}

// live returns a node's heap in use after a garbage collection, in bytes.
func live(ctx context.Context, ops string) (int64, error) {
	p, err := fetchProfile(ctx, ops, "heap?gc=1")
	if err != nil {
		return 0, err
	}
	used, err := byPart(p, "inuse_space")
	total := int64(0)
	for _, n := range used {
		total += n
	}
	return total, err
}

// fetchProfile downloads a pprof profile from a node.
func fetchProfile(ctx context.Context, ops, name string) (*profile.Profile, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, ops+"/debug/pprof/"+name, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("profile %s: status %d", name, resp.StatusCode)
	}
	return profile.Parse(resp.Body)
}

// callCost is the cost of one call, by component.
type callCost struct {
	CPU    map[string]time.Duration
	Allocs map[string]float64
	// cpuProfile and allocationProfile cover only the calls.
	cpuProfile, allocationProfile *profile.Profile
}

// own returns the allocations per call in Sallyport's own code.
func (s *callCost) own() (n float64) {
	for _, p := range parts {
		if p.own {
			n += s.Allocs[p.name]
		}
	}
	return n
}

// allocsProfile is the pprof path for allocations. It forces a garbage collection, because the profile is updated only by one.
const allocsProfile = "heap?gc=1"

// spend runs a scenario while profiling the node, and returns the cost per call.
func (b *bench) spend(ctx context.Context, s scenario, on server) (*callCost, error) {
	before, err := fetchProfile(ctx, on.ops, allocsProfile)
	if err != nil {
		return nil, err
	}
	type fetched struct {
		*profile.Profile
		error
	}
	cpu := make(chan fetched, 1)
	go func() {
		p, err := fetchProfile(ctx, on.ops, fmt.Sprintf("profile?seconds=%d", int(s.length.Seconds())))
		cpu <- fetched{p, err}
	}()
	run, err := b.measure(ctx, s, on)
	during := <-cpu
	if err != nil {
		return nil, err
	}
	if during.error != nil {
		return nil, during.error
	}
	after, err := fetchProfile(ctx, on.ops, allocsProfile)
	if err != nil {
		return nil, err
	}
	nanos, err := byPart(during.Profile, "cpu")
	if err != nil {
		return nil, err
	}
	before.Scale(-1)
	allocated, err := profile.Merge([]*profile.Profile{after, before})
	if err != nil {
		return nil, err
	}
	allocated.DefaultSampleType = "alloc_space"
	objects, err := byPart(allocated, "alloc_objects")
	if err != nil {
		return nil, err
	}
	out := &callCost{map[string]time.Duration{}, map[string]float64{}, during.Profile, allocated}
	total := int64(0)
	for _, n := range nanos {
		total += n
	}
	for part, n := range nanos {
		out.CPU[part] = time.Duration(float64(run.CPU) * float64(n) / float64(total)) // the measured CPU time, split by share of samples
	}
	for part, n := range objects {
		out.Allocs[part] = float64(n) / float64(run.Requests)
	}
	return out, nil
}

// save writes the profiles for go tool pprof, as NAME.cpu.pprof and NAME.allocs.pprof.
func (s *callCost) save(dir, name string) error {
	for kind, p := range map[string]*profile.Profile{"cpu": s.cpuProfile, "allocs": s.allocationProfile} {
		if err := writeProfile(filepath.Join(dir, name+"."+kind+".pprof"), p); err != nil {
			return err
		}
	}
	return nil
}

func writeProfile(path string, p *profile.Profile) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(p.Write(file), file.Close())
}

// table lists the cost of a call by component, most expensive first.
func (s *callCost) table(title string) *report.Table {
	t := &report.Table{Title: title, Columns: []string{"PART", "CPU/CALL", "ALLOCATIONS/CALL"}}
	names := slices.SortedFunc(maps.Keys(s.CPU), func(a, b string) int { return int(s.CPU[b] - s.CPU[a]) })
	row := func(name string, cpu time.Duration, allocs float64) {
		t.Rows = append(t.Rows, []string{name, fmt.Sprintf("%.1f us", float64(cpu)/1e3), fmt.Sprintf("%.0f", allocs)})
	}
	var all, plain time.Duration
	var allAllocs, plainAllocs float64
	for _, name := range names {
		row(name, s.CPU[name], s.Allocs[name])
		all, allAllocs = all+s.CPU[name], allAllocs+s.Allocs[name]
		if name != "policy" && name != "audit" && name != "redaction" {
			plain, plainAllocs = plain+s.CPU[name], plainAllocs+s.Allocs[name]
		}
	}
	row("the whole call", all, allAllocs)
	row("the same without policy, audit and redaction", plain, plainAllocs)
	return t
}
