package people

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/memnet"
)

const (
	editorsAtOnce, roundsPerHour = 3, 20
	// settlingHours covers the lifetime of an abandoned session at a server, and of the record of its use.
	settlingHours = 3
	// maxBytesPerVisit leaves room for what a node keeps for a day or longer: see "What a node remembers" in docs/reference/limits.md.
	maxBytesPerVisit = 4000
)

// The test measures the whole process, so it must not run in parallel with others.
func TestMemoryLevelsOffWhileEditorsComeAndGo_Long(t *testing.T) {
	prepare(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // Otherwise each of the node's many timers wakes another thread.
	hours := must(strconv.Atoi(cmp.Or(os.Getenv("PEOPLE_HOURS"), "5")))
	var settled, last footprint
	found := newRunner(t, slog.DiscardHandler).inNewWorld(func(w *world) {
		o := openOffice(w)
		defer o.servers.Close()
		for hour := 1; hour <= hours; hour++ {
			for range roundsPerHour {
				o.playRound()
			}
			last = measureFootprint()
			t.Logf("hour %d: %d kB, %d goroutines", hour, last.bytes/1000, last.goroutines)
			writeHeapProfile(t, hour)
			if hour == settlingHours {
				settled = last
			}
		}
	})
	if found != nil {
		t.Fatalf("%s\n%s", found.summary, found.detail)
	}
	visits := (hours - settlingHours) * roundsPerHour * editorsAtOnce
	if grown := last.bytes - settled.bytes; grown > visits*maxBytesPerVisit {
		t.Errorf("the heap grew by %d bytes in the last %d visits, want at most %d for each", grown, visits, maxBytesPerVisit)
	}
	if last.goroutines >= settled.goroutines+roundsPerHour {
		t.Errorf("the number of goroutines grew from %d to %d", settled.goroutines, last.goroutines)
	}
}

type footprint struct{ bytes, goroutines int }

func measureFootprint() footprint {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its contents through one collection.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return footprint{int(stats.HeapAlloc), runtime.NumGoroutine()}
}

func writeHeapProfile(t *testing.T, hour int) {
	dir := os.Getenv("PEOPLE_PROFILES")
	if dir == "" {
		return
	}
	file := must(os.Create(filepath.Join(dir, fmt.Sprintf("hour%02d.pprof", hour))))
	defer file.Close()
	if err := pprof.WriteHeapProfile(file); err != nil {
		t.Error(err)
	}
}

// office has a constant number of people, but their tokens, their sessions and the configuration are replaced in every round.
type office struct {
	*world
	servers *http.Server
	people  []step
	round   int
}

func openOffice(w *world) *office {
	network := new(memnet.Network)
	o := &office{world: w, servers: network.Serve(officeAddress, http.HandlerFunc(serveOffice))}
	w.stop()
	w.dialer = network
	w.start()
	w.outside.accountSeconds.Store(300)
	o.edit()
	groups := staff
	for i := range 100 {
		groups += fmt.Sprint(",department-", i)
	}
	for _, name := range choices["who"][:editorsAtOnce] {
		s := step{arguments: map[string]string{"who": name, "groups": groups}}
		w.connect(s)
		w.approveEditor(s)
		o.people = append(o.people, s)
	}
	return o
}

// edit gives a server and a policy a version that they have never had.
func (o *office) edit() {
	timeout := fmt.Sprint(60_000+o.round, "ms")
	rule := fmt.Sprintf(`permit (principal, action, resource) unless { resource.name == "tool%d" };`, o.round)
	o.apply(
		document("Upstream", "wiki", object{"url": "http://" + officeAddress + modernPath, "timeout": timeout}),
		document("Upstream", "mail", object{"url": "http://" + officeAddress + legacyPath, "credential": o.mailCredential()}),
		document("Policy", "rules", object{"cedar": rule}),
	)
}

// playRound lets each person's editor make one visit, during which an administrator edits.
func (o *office) playRound() {
	const length, stay = time.Hour / roundsPerHour, time.Minute
	end := time.Now().Add(length)
	o.round++
	var editors []*editor
	for i, s := range o.people {
		e := &editor{world: o.world, bearer: o.renew(s), isModern: (i+o.round)%2 == 0}
		e.open()
		e.work()
		editors = append(editors, e)
	}
	time.Sleep(stay)
	o.edit()
	for _, e := range editors {
		e.work()
		e.leave()
	}
	time.Sleep(time.Until(end))
}

// renew returns a new access token for a person's editor. The test forgets the old one, so that its own memory stays constant.
func (o *office) renew(s step) string {
	if o.round%roundsPerHour == 0 {
		o.signInOnly(s)
	}
	old := o.latest(s, editorToken)
	if !o.refreshEditor(s) {
		panic("the editor cannot renew its token")
	}
	o.tokens = slices.DeleteFunc(o.tokens, func(t *token) bool { return t == old })
	return o.latest(s, editorToken).value
}
