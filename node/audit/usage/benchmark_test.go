package usage

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// BenchmarkTenMillionRecords counts 10 million audit records, from 1,000 agents that call 20 tools each over 30 days, and then times the
// queries of the console's usage page. To time the page itself, set USAGE_DIR to a directory in which to keep the totals, and copy
// usage.totals from there into the audit directory of a stopped node.
func BenchmarkTenMillionRecords(b *testing.B) {
	const calls = 5_000_000
	dir := os.Getenv("USAGE_DIR")
	if dir == "" {
		dir = b.TempDir()
	}
	totals := New(openLog(b, dir), nil, slog.New(slog.DiscardHandler))
	now := time.Now()
	random := rand.New(rand.NewPCG(1, 1))
	const (
		head    = `{"time":"%s","id":"%026d","kind":"%s","node":"n1","agent":"agent-%d",`
		request = `"address":"192.0.2.1","upstream":"upstream-%d","method":"tools/call","item":"tool_%d",`
	)
	tail := `"chain":"` + strings.Repeat("c", 43) + `"}`
	use := `"era":"modern","decision":"allowed","policies":["p"],"credential":"c","argumentsSHA256":"` + strings.Repeat("0", 64) + `",`
	var batch [][]byte
	var counting time.Duration
	var e entry
	for i := range calls {
		at := now.Add(-29 * 24 * time.Hour / calls * time.Duration(calls-i)).UTC().Format(time.RFC3339Nano)
		agent := random.IntN(1000)
		tool := random.IntN(20)
		status := "ok"
		if i%50 == 0 {
			status = "tool_error"
		}
		outcome := `"status":"` + status + `","micros":` + strconv.Itoa(int(random.ExpFloat64()*50_000)) + `,"bytes":512,`
		for _, r := range [][2]string{{"use", use}, {"outcome", outcome}} {
			batch = append(batch, fmt.Appendf(nil, head+request+"%s%s", at, i, r[0], agent, (agent+tool%2)%100, tool, r[1], tail))
		}
		if len(batch) == 10_000 {
			began := time.Now()
			for _, line := range batch {
				if !e.parse(line) {
					b.Fatalf("cannot parse %s", line)
				}
				totals.state.count(&e, now)
			}
			counting, batch = counting+time.Since(began), batch[:0]
		}
	}
	write(b, totals.log, audit.Record{Kind: auditrecord.KindNode})
	totals.state.Position = totals.log.End()
	if err := totals.save(); err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	totals.load()
	file, err := os.Stat(filepath.Join(dir, fileName))
	if err != nil {
		b.Fatal(err)
	}
	b.Logf("counting took %s a record; the file has %d MB, and loads in %s", counting/(2*calls), file.Size()/1e6, time.Since(began))

	counted, cancel := context.WithCancel(b.Context())
	// Query with a cancelled context. Otherwise Report would wait for the background task Totals.Run, which this benchmark does not start.
	cancel()
	for _, p := range Periods() {
		b.Run(p.Name, func(b *testing.B) {
			for b.Loop() {
				for _, by := range []string{"agent", "upstream", "tool"} {
					r, err := totals.Report(counted, Query{Period: p.Name, By: by, Now: now})
					var sum Figures
					for _, f := range r.Series {
						sum.Add(&f)
					}
					if err != nil || (p.Name == "30d" && sum.Allowed != calls) {
						b.Fatalf("the totals have %d calls (error %v), want %d", sum.Allowed, err, calls)
					}
				}
			}
		})
	}
}
