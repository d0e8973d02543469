package budget

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	mebibyte = 1 << 20
	testSize = 64 * mebibyte
)

// source is a fake message body. Its method Weigh reports that processing the message takes twice its size in memory.
type source struct {
	io.Reader
	interrupt func()
}

func (s *source) Interrupt()            { s.interrupt() }
func (s *source) Weigh() (int64, error) { return 2, nil }

func reserve(t *testing.T, a Payer, size int64) *Hold {
	t.Helper()
	h := a.NewHold()
	if err := h.Reserve(t.Context(), size, 0); err != nil {
		t.Fatalf("%s could not reserve %d MiB: %v", a.caller.Agent, size/mebibyte, err)
	}
	return h
}

// startResult reserves size bytes of memory for a tool result in a goroutine. It returns once the reservation has succeeded or is blocked.
// The channel delivers the outcome.
func startResult(ctx context.Context, a Payer, size int64) (*Hold, chan error) {
	h, done := a.NewHold(), make(chan error, 1)
	go func() { done <- h.await(ctx, size, resultBuffers) }()
	synctest.Wait()
	return h, done
}

func wantEmpty(t *testing.T, b *Budget) {
	t.Helper()
	if s := b.Stats(); s.Used != 0 || s.Backlog != 0 || s.Waiting != 0 || len(b.callers) != 0 || b.overdrawn != nil {
		t.Errorf("the budget has %+v and %d callers left, want nothing", s, len(b.callers))
	}
}

func TestBudgetSizeIsDerivedFromTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	b := New(0)
	for limit, want := range map[int64]int64{1<<63 - 1: defaultSize, 4 << 30: 1 << 30, 200 * mebibyte: minSize} {
		debug.SetMemoryLimit(limit)
		if got := b.Stats().Size; got != want {
			t.Errorf("with a limit of %d the size is %d, want %d", limit, got, want)
		}
	}
}

func TestEachCallerLeavesMemoryForTheNextCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testSize)
		for i, want := range []int{32, 16, 8} {
			a, got := b.Payer("agent", strconv.Itoa(i)), 0
			began := time.Now()
			for a.NewHold().Reserve(t.Context(), mebibyte, mebibyte) == nil {
				got++
			}
			if waited := time.Since(began); got != want || waited != briefWait {
				t.Errorf("caller %d got %d MiB and was refused after %s, want %d MiB and %s", i, got, waited, want, briefWait)
			}
		}
	})
}

func TestAnUploadProceedsIfMemoryIsFreedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testSize)
		a := b.Payer("agent", "")
		time.AfterFunc(briefWait/2, reserve(t, a, testSize/2).Release)
		reserve(t, a, mebibyte).Release()
		wantEmpty(t, b)
	})
}

func TestOldestToolResultProceedsEvenIfTheMemoryBudgetIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testSize)
		a := b.Payer("agent", "")
		uploads := reserve(t, a, testSize/2)
		var holds []*Hold
		var results []chan error
		for range 5 {
			h, done := startResult(t.Context(), a, testSize)
			holds, results = append(holds, h), append(results, done)
		}
		reserve(t, b.Payer("other", ""), testSize/2).Release()
		for i, h := range holds {
			if err := <-results[i]; err != nil {
				t.Fatal(err)
			}
			if got, want := b.Stats().Waiting, len(holds)-1-i; got != want {
				t.Errorf("%d results wait while number %d proceeds, want %d", got, i, want)
			}
			h.Release()
		}
		uploads.Release()
		wantEmpty(t, b)
	})
}

func TestMemoryBudgetRefusesNewCallsBeforeItDropsWaitingResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testSize)
		a, other := b.Payer("agent", ""), b.Payer("other", "")
		var holds []*Hold
		admitted := 0
		for isDropped := false; !isDropped; {
			if a.CheckBacklog() == nil {
				admitted++
			}
			h, done := startResult(t.Context(), a, testSize)
			holds = append(holds, h)
			isDropped = len(done) > 0 && errors.Is(<-done, ErrDropped)
		}
		if backlog := b.Stats().Backlog; admitted > len(holds)/2 || backlog > testSize {
			t.Errorf("%d of %d calls were admitted, with a backlog of %d: want at most half, within %d", admitted, len(holds), backlog, testSize)
		}
		streamed := other.NewHold()
		if err := errors.Join(other.CheckBacklog(), streamed.joinBacklog()); err != nil {
			t.Errorf("another caller got %v", err)
		}
		for _, h := range append(holds, streamed) {
			h.Release()
		}
		wantEmpty(t, b)
	})
}

// Each call keeps memory for its request body while it waits for memory for its result, and some calls are cancelled. If that causes a
// deadlock, synctest fails the test.
func TestRandomConcurrentCallsShareTheMemoryBudgetWithoutDeadlock(t *testing.T) {
	const largest = 4 * mebibyte
	body := make([]byte, largest)
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			b, random := New(testSize), rand.New(rand.NewPCG(seed, 0))
			var calls sync.WaitGroup
			for range 100 {
				a := b.Payer(strconv.Itoa(random.IntN(int(seed)+1)), "")
				uploaded, size := random.Int64N(3*largest), random.IntN(largest)
				length := []int64{-1, int64(size)}[random.IntN(2)]
				start, patience := time.Duration(random.IntN(1000))*time.Millisecond, time.Duration(1+random.IntN(100))*time.Second
				calls.Go(func() {
					time.Sleep(start)
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					upload := a.NewHold()
					defer upload.Release()
					if upload.Reserve(ctx, uploaded, 0) != nil {
						return
					}
					var r Reader
					defer r.Release()
					r.ReadResult(ctx, a, &source{Reader: bytes.NewReader(body[:size])}, length)
					if n, err := io.Copy(io.Discard, &r); ctx.Err() == nil && (err != nil || n != int64(size)) {
						t.Errorf("seed %d: read %d of %d bytes: %v", seed, n, size, err)
					}
					if used := b.Stats().Used; used > testSize+2*largest {
						t.Errorf("seed %d: %d bytes are used, want at most the budget and one result", seed, used)
					}
					time.Sleep(start)
				})
			}
			calls.Wait()
			wantEmpty(t, b)
		})
	}
}

func TestSmallMessagesAreReadWithoutReservingOrAllocatingMemory(t *testing.T) {
	const size = Small - 2
	text, into := bytes.NewReader(nil), make([]byte, Small)
	from, r := &source{Reader: text}, new(Reader)
	for _, length := range []int64{size, -1} {
		allocations := testing.AllocsPerRun(10, func() {
			text.Reset(into[:size])
			*r = Reader{}
			// An empty Payer panics if memory is reserved through it, which proves that a small message reserves none.
			r.ReadResult(t.Context(), Payer{}, from, length)
			if n, _ := io.ReadFull(r, into); n != size {
				t.Errorf("read %d bytes, want %d", n, size)
			}
			r.Release()
		})
		if allocations > 0 {
			t.Errorf("a small message of length %d took %v allocations, want none", length, allocations)
		}
	}
}

func TestMessageOfKnownLengthReservesAllItsMemoryAtOnce(t *testing.T) {
	b := New(testSize)
	var r Reader
	r.ReadUpload(t.Context(), b.Payer("agent", ""), &source{}, mebibyte)
	if _, err := r.Reserve(); err != nil || b.Stats().Used != 2*mebibyte {
		t.Errorf("%d bytes are used before the first read (error %v), want twice the length", b.Stats().Used, err)
	}
	admission, err := b.Payer("agent", "").Admit(Call{Size: mebibyte, Upload: &r})
	if used := b.Stats().Used; err != nil || used != 2*mebibyte+CallOverhead {
		t.Errorf("%d bytes are used after the admission (error %v), want twice the length and the overhead", used, err)
	}
	admission.Settle(mebibyte)
	if used := b.Stats().Used; used != mebibyte+CallOverhead {
		t.Errorf("%d bytes are used once the call is sent, want the length and the overhead", used)
	}
	r.Release()
	admission.Release()
	wantEmpty(t, b)
}

func TestStreamReservesMemoryOnlyForItsCurrentEvent(t *testing.T) {
	b := New(testSize)
	large := "data: " + strings.Repeat("x", mebibyte) + "\n\n"
	manyLines := strings.Repeat("data: "+strings.Repeat("x", 1023)+"\n", 1024) + "\n"
	small := strings.Repeat(": keep-alive\n\n", Small) + "data: x\n\n"
	var r Reader
	r.ReadResult(t.Context(), b.Payer("agent", ""), &source{Reader: strings.NewReader(small + large + small + manyLines + small)}, -1)
	events := mcp.NewEventReader(&r, maxBuffer)
	r.SetEventConsumer(events)
	for i := range 5 {
		e, err := events.Next()
		if err != nil {
			t.Fatal(err)
		}
		if used := b.Stats().Used; (len(e.Data) < Small && used > 0) || (len(e.Data) >= Small && used < 2*int64(len(e.Data))) {
			t.Errorf("event %d has %d bytes and holds %d", i, len(e.Data), used)
		}
	}
	wantEmpty(t, b)
}

func TestSlowTransfersAreAbortedOnlyIfOthersNeedTheirMemory(t *testing.T) {
	tests := map[string]struct {
		perSecond int
		waiter    string
		want      error
	}{
		"slow, and the caller's next result waits": {minRate / 4, "slow", ErrTooSlow},
		"slow, and nothing waits":                  {minRate / 4, "", nil},
		"slow, and a heavier caller waits":         {minRate / 4, "heavy", nil},
		"fast enough":                              {minRate * 2, "slow", nil},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := New(testSize)
				from, to := io.Pipe()
				var r Reader
				r.ReadResult(t.Context(), b.Payer("slow", ""), &source{from, func() { _ = from.Close() }}, 2*mebibyte)
				defer r.Release()
				if _, err := r.Reserve(); err != nil {
					t.Fatal(err)
				}
				reserve(t, b.Payer("heavy", ""), testSize/4)
				startResult(t.Context(), b.Payer("overdrawn", ""), testSize)
				if test.waiter != "" {
					startResult(t.Context(), b.Payer(test.waiter, ""), testSize)
				}
				var sending sync.WaitGroup
				defer sending.Wait()
				sending.Go(func() {
					defer to.Close()
					for range 300 {
						time.Sleep(time.Second / 10)
						_, _ = to.Write(make([]byte, test.perSecond/10))
					}
				})
				if _, err := io.Copy(io.Discard, &r); !errors.Is(err, test.want) {
					t.Errorf("got %v, want %v", err, test.want)
				}
			})
		})
	}
}

func TestMemoryHealthConditionNamesAgentsButNotUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testSize)
		ada := b.Payer("editor", "ada")
		holds := []*Hold{
			reserve(t, ada, testSize/2), reserve(t, b.Payer("editor", "bob"), mebibyte), reserve(t, b.Payer("cron", ""), mebibyte),
		}
		if c := b.Conditions(); c != nil {
			t.Errorf("before any shortage the condition is %+v", c)
		}
		_ = ada.NewHold().Reserve(t.Context(), mebibyte, 0)
		for _, h := range holds {
			h.Release()
		}
		const want = "were agent editor with 33 MiB for 2 users, agent cron with 1 MiB"
		if c := b.Conditions()[0]; c.State != health.Warning || !strings.HasSuffix(c.Message, want) {
			t.Errorf("after a refusal the condition is %+v, want a warning that ends with %q", c, want)
		}
		time.Sleep(warnFor)
		if c := b.Conditions(); c != nil {
			t.Errorf("%s later the condition is %+v", warnFor, c)
		}
	})
}

// distantBody simulates a slow link, which delivers one flow-control window of bytes per round trip.
type distantBody struct{ left, inWindow int }

const roundTrip = 80 * time.Millisecond

func (d *distantBody) Read(p []byte) (int, error) {
	if d.left == 0 {
		return 0, io.EOF
	}
	if d.inWindow == 0 {
		time.Sleep(roundTrip)
		d.inWindow = resultBuffers
	}
	n := min(len(p), d.left, d.inWindow)
	d.left, d.inWindow = d.left-n, d.inWindow-n
	return n, nil
}

// Many results arrive at once. If each got a little memory and none got enough to finish, the memory budget would fill up, and they
// would be read one at a time.
func TestABurstOfResultsOfUnknownLengthIsReadInParallel(t *testing.T) {
	const results = 200
	for size, wantParallel := range map[int]float64{200e3: 50, 1e6: 20, 2e6: 10, 5e6: 2} {
		synctest.Test(t, func(t *testing.T) {
			a, began := New(defaultSize).Payer("agent", ""), time.Now()
			var calls sync.WaitGroup
			for range results {
				calls.Go(func() {
					var r Reader
					defer r.Release()
					r.ReadResult(t.Context(), a, &source{Reader: &distantBody{left: size}}, -1)
					if _, err := io.Copy(io.Discard, &r); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			serially := time.Duration(results*(size/resultBuffers+1)) * roundTrip
			if got := float64(serially) / float64(time.Since(began)); got < wantParallel {
				t.Errorf("%.1f results of %d bytes were read at a time, want at least %.0f", got, size, wantParallel)
			}
		})
	}
}
