// Package seedtest chooses the seeds of model tests.
package seedtest

import (
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// Seeds yields the seeds below count, so that every run tests the same. If MODEL_TIME is a duration, it yields new seeds for that long
// instead, and if MODEL_SEED is set, only that seed. It stops at the first failure. It must not run in a synctest bubble.
// The loop must wait for each seed's test: with t.Parallel, MODEL_TIME would queue seeds until memory runs out.
func Seeds(t *testing.T, count uint64) iter.Seq[uint64] {
	t.Helper()
	return From(t, 0, count)
}

// From is Seeds with another first seed, with which a long test continues where its quick form has stopped.
func From(t *testing.T, first, count uint64) iter.Seq[uint64] {
	t.Helper()
	var length time.Duration
	var err error
	if text := os.Getenv("MODEL_SEED"); text != "" {
		count = 1
		first, err = strconv.ParseUint(text, 10, 63)
	} else if text := os.Getenv("MODEL_TIME"); text != "" {
		first = uint64(rand.Uint32())
		length, err = time.ParseDuration(text)
	}
	if err != nil {
		t.Fatalf("MODEL_SEED must be a number, and MODEL_TIME a duration such as 10m: %v", err)
	}
	return func(yield func(uint64) bool) {
		next, began := first, time.Now()
		defer func() { t.Logf("tried %d seeds; MODEL_SEED=%d repeats the last", next-first, next-1) }()
		for !t.Failed() && (next < first+count || time.Since(began) < length) {
			next++
			if !yield(next - 1) {
				return
			}
		}
	}
}
