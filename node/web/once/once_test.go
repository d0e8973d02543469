package once

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func newStore(t *testing.T) Store {
	store := storetest.New(t)
	for _, command := range statetest.Founding(raftfsm.Level) {
		if _, err := store.Apply(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	return store
}

func guardOf(store Store, sender string) Guard {
	return Guard{Logger: slog.New(slog.DiscardHandler), Record: func(ctx context.Context, step Step) (Reply, error) {
		return Record(ctx, store, sender, step)
	}}
}

func done(context.Context) *Outcome { return &Outcome{Text: "done"} }

// Several requests send one value at random times. Some are refused by their handler, and some lose a message to or from the leader.
func TestAValueActsAtMostOnceAndOthersLearnItsOutcome(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random, reliable, value := rand.New(rand.NewPCG(seed, 0)), guardOf(newStore(t), "ann"), NewValue()
			hasFaults := seed%2 == 0
			var actor atomic.Value
			var requests sync.WaitGroup
			for i := range 5 {
				delay, work := time.Duration(random.IntN(3000))*time.Millisecond, time.Duration(random.IntN(2000))*time.Millisecond
				isRefused, fault := i > 0 && random.IntN(3) == 0, random.IntN(6)
				guard := reliable
				guard.Record = func(ctx context.Context, step Step) (Reply, error) {
					if hasFaults && fault == 0 && step.IsFinished {
						return Reply{}, errors.New("no leader")
					}
					reply, err := reliable.Record(ctx, step)
					if hasFaults && fault == 1 {
						return Reply{}, errors.New("the reply was lost")
					}
					if fault == 2 && !step.IsFinished { // the step is repeated at a new leader
						return reliable.Record(ctx, step)
					}
					return reply, err
				}
				requests.Go(func() {
					time.Sleep(delay)
					reply, err := guard.Do(t.Context(), value, func(context.Context) *Outcome {
						time.Sleep(work)
						if isRefused {
							return nil
						}
						if earlier := actor.Swap(strconv.Itoa(i)); earlier != nil {
							t.Errorf("seed %d: the requests %s and %d have both acted", seed, earlier, i)
						}
						return &Outcome{Text: strconv.Itoa(i)}
					})
					if (err != nil && !hasFaults) || (reply.Earlier != nil && reply.Earlier.Text != actor.Load()) {
						t.Errorf("seed %d: request %d got %+v and error %v, but %v has acted", seed, i, reply.Earlier, err, actor.Load())
					}
				})
			}
			requests.Wait()
			if actor.Load() == nil && !hasFaults {
				t.Errorf("seed %d: no request has acted", seed)
			}
		})
	}
}

func TestAValueExpiresBeforeItsRecordIsPurged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, value := newStore(t), NewValue()
		guard := guardOf(store, "ann")
		long := func(context.Context) *Outcome {
			return &Outcome{Text: strings.Repeat("é", 5000), Page: strings.Repeat("p", 5000)}
		}
		if reply, err := guard.Do(t.Context(), value, long); !reply.MayAct {
			t.Fatalf("the first submission was refused: %v", err)
		}
		if reply, err := guard.Do(t.Context(), value, done); reply.Earlier == nil {
			t.Errorf("the second submission got no shortened outcome: %v", err)
		}
		time.Sleep(valueLifetime)
		if _, err := store.Apply(t.Context(), &raftfsm.Purge{ExpiredBefore: time.Now().UnixMilli()}); err != nil {
			t.Fatal(err)
		}
		if _, isKept := store.Read().Submission("ann", value); isKept {
			t.Error("the purge has kept the record")
		}
		if _, err := guard.Do(t.Context(), value, done); !errors.Is(err, ErrExpired) {
			t.Errorf("an old value got %v, want ErrExpired", err)
		}
	})
}

func TestOneSenderCannotFillTheStateOrSpendAnothersValue(t *testing.T) {
	store, value := newStore(t), ""
	for range raftfsm.MaxSubmissions {
		value = NewValue()
		if _, err := guardOf(store, "ann").Do(t.Context(), value, done); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := guardOf(store, "ann").Do(t.Context(), NewValue(), done); !errors.Is(err, ErrTooMany) {
		t.Errorf("a submission past the limit got %v, want ErrTooMany", err)
	}
	if reply, err := guardOf(store, "anne").Do(t.Context(), value, done); !reply.MayAct {
		t.Errorf("another sender was refused: %+v, %v", reply, err)
	}
}

func FuzzValueIsRecordedOrRefused(f *testing.F) {
	f.Add(NewValue())
	f.Add("999999999999-" + strings.Repeat("A", 26))
	f.Add("1-\x00")
	f.Fuzz(func(t *testing.T, value string) {
		if _, err := guardOf(newStore(t), "ann").Do(t.Context(), value, done); err != nil && !errors.Is(err, ErrExpired) {
			t.Errorf("the value %q got %v, want success or ErrExpired", value, err)
		}
	})
}
