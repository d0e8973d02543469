//go:build faults

package faults

import (
	"cmp"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Clients write, read, call tools and revoke tokens while nodes are killed, paused, partitioned and lose power.
func TestClusterStaysConsistentUnderFaults(t *testing.T) {
	s := settings(t)
	t.Logf("seed %d", s.Seed)
	r, err := NewRun(s)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), s.Length+20*time.Minute)
	defer cancel()
	if err := r.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	recovered := true
	if err := r.Do(ctx); err != nil {
		t.Errorf("the cluster did not recover after the faults: %v", err)
		recovered = false
	}
	r.Verify(ctx, recovered)
	t.Log("\n" + r.Summary())
	if lines := r.Findings.Lines(); len(lines) > 0 {
		t.Errorf("repeat it with FAULTS_SEED=%d; logs and histories are in %s:\n%s", s.Seed, s.Dir, strings.Join(lines, "\n"))
	}
	if r.load.writes.Of(string(Done)) == 0 {
		t.Error("no write was acknowledged")
	}
	if least := int(s.Length / (3 * time.Second)); r.nemesis.total() < least && len(s.Kinds) == 0 {
		t.Errorf("only %d faults in %s, want %d", r.nemesis.total(), s.Length, least)
	}
}

// settings reads the environment variables that doc.go lists.
func settings(t *testing.T) Settings {
	t.Helper()
	program, err := filepath.Abs(cmp.Or(os.Getenv("SALLYPORT_PROGRAM"), "../../bin/sallyport"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v: build it with make build, or run make test-faults", err)
	}
	s := Settings{
		Program: program, Seed: number(t, "FAULTS_SEED", rand.Uint64()%1_000_000), Voters: int(number(t, "FAULTS_VOTERS", 3)),
		Edges: int(number(t, "FAULTS_EDGES", 2)), Say: t.Logf,
	}
	s.Length, err = time.ParseDuration(cmp.Or(os.Getenv("DURATION"), "5m"))
	if err != nil {
		t.Fatalf("DURATION: %v", err)
	}
	for name := range strings.SplitSeq(os.Getenv("FAULTS_KINDS"), ",") {
		if name == "" {
			continue
		}
		if !slices.ContainsFunc(weights, func(w weight) bool { return string(w.kind) == name }) &&
			!slices.Contains([]Kind{Transfer, Lost, Limited, Dropped, Forgotten}, Kind(name)) {
			t.Fatalf("FAULTS_KINDS: there is no fault %q", name)
		}
		s.Kinds = append(s.Kinds, Kind(name))
	}
	s.Dir = workFolder(t)
	return s
}

func number(t *testing.T, variable string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("parse %s: %v", variable, err)
	}
	return n
}
