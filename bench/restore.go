package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime"
	"text/tabwriter"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// benchRestore measures the time and memory that a replica needs to load a snapshot.
func benchRestore(ctx context.Context, args []string, out io.Writer) error {
	f := flag.NewFlagSet("sallyport-bench restore", flag.ContinueOnError)
	people := f.Int("people", 10_000, "number of people, each with four accounts")
	var sizes staff.Sizes
	sizes.AddFlag(f)
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() > 0 || *people < 1 {
		return errors.New("usage: sallyport-bench restore [-people 10000] [-sizes small]")
	}
	snapshot, wrote, err := generateSnapshot(ctx, *people, sizes)
	if err != nil {
		return err
	}
	before := heap()
	replica, err := raftfsm.New()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := replica.Restore(bytes.NewReader(snapshot)); err != nil {
		return err
	}
	took := time.Since(began)
	used := heap() - before
	runtime.KeepAlive(replica)
	runtime.KeepAlive(snapshot) // it is part of before
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "PEOPLE\tSNAPSHOT\tWRITTEN IN\tRESTORED IN\tHEAP AFTER\tPER PERSON")
	fmt.Fprintf(t, "%d\t%d MiB\t%.2f s\t%.2f s\t%d MiB\t%d B\n",
		*people, len(snapshot)>>20, wrote.Seconds(), took.Seconds(), used>>20, used/uint64(*people))
	return t.Flush()
}

// generateSnapshot returns the snapshot of a company's state, and the time taken to write it.
func generateSnapshot(ctx context.Context, people int, sizes staff.Sizes) ([]byte, time.Duration, error) {
	state, err := staff.NewState(ctx, people, sizes)
	if err != nil {
		return nil, 0, err
	}
	var snapshot bytes.Buffer
	began := time.Now()
	err = state.Snapshot().Write(&snapshot)
	return snapshot.Bytes(), time.Since(began), err
}

func heap() uint64 {
	runtime.GC()
	return heapBytes()
}
