package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// steps holds the CPU cost of each security step of a call, measured in isolation.
type steps struct {
	cached, uncached time.Duration // a cached and an uncached policy decision
	audit            time.Duration // writing the two audit records of a call, while other calls do the same
	redaction        time.Duration // redacting a small result with one rule for a field and one for a class of data
}

// measureSteps measures each step on a state with a thousand policies.
func measureSteps() (s steps, err error) {
	state, err := raftfsm.New()
	if err != nil {
		return s, err
	}
	if err := fillSteps(state); err != nil {
		return s, err
	}
	ask := policy.NewRequest(&raftfsm.Agent{Name: "A", Roles: []string{"role7"}}, time.Now())
	ask.AgentIndex, ask.Era = 1, "modern"
	ask.Action, ask.Upstream, ask.Item = "tools/call", "u7", "echo"
	ask.Arguments = jsontext.Value(`{"text":"` + strings.Repeat("y", 80) + `"}`)
	engine := policy.New(state)
	if !engine.Check(ask).Allowed {
		return s, errors.New("the policies of the benchmark do not permit its call")
	}
	s.cached = each(func() { engine.Check(ask) })
	ask.AgentIndex = 0
	s.uncached = each(func() { engine.Check(ask) })
	rules := redaction.New(state, nil).For(redaction.Call{Agent: "A", Upstream: "u7", Tool: "echo"})
	result := jsontext.Value(`{"resultType":"complete","content":[{"type":"text","text":"` + strings.Repeat("x", 200) +
		`"}],"structuredContent":{"name":"Ada","mail":"ada@example.com","city":"London"}}`)
	if _, names, err := rules.Result(result); err != nil || len(names) == 0 {
		return s, fmt.Errorf("the redactions of the benchmark hide nothing: %w", err)
	}
	s.redaction = each(func() { _, _, _ = rules.Result(result) })
	s.audit, err = measureAudit()
	return s, err
}

// each benchmarks f and returns its time per call.
func each(f func()) time.Duration {
	r := testing.Benchmark(func(b *testing.B) {
		for b.Loop() {
			f()
		}
	})
	return time.Duration(float64(r.T) / float64(r.N))
}

func fillSteps(state *raftfsm.State) error {
	commands := []raftfsm.Command{
		&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "names", Upstreams: []string{"u7"}, Fields: []string{"$.name"}, Action: raftfsm.RedactionRemove,
		}},
		&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mails", Upstreams: []string{"u7"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}},
	}
	for i := range 1000 {
		commands = append(commands, &raftfsm.PutPolicy{Policy: raftfsm.Policy{
			Name:  fmt.Sprint("p", i),
			Cedar: fmt.Sprintf(`permit (principal in Role::"role%d", action == Action::"tools/call", resource in Upstream::"u%d");`, i, i),
		}})
	}
	for i, c := range commands {
		data, err := raftfsm.Encode(c, raftfsm.RequestID{})
		if err != nil {
			return err
		}
		res, err := state.Apply(uint64(i+1), data)
		if err = errors.Join(err, res.Err); err != nil {
			return err
		}
	}
	return nil
}

// measureAudit returns the CPU time per call for writing audit records concurrently.
func measureAudit() (_ time.Duration, err error) {
	dir, err := os.MkdirTemp("", "sallyport-bench-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	log, err := audit.Open(audit.Config{Dir: dir, Node: "bench"})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	use := audit.Record{
		ID: "0123456789abcdef0123456789abcdef", Kind: auditrecord.KindUse, Agent: "Bench", Token: "gt-0123456789", Upstream: "u",
		Method: "tools/call", Item: "echo", Era: "modern",
		Decision: auditrecord.Allowed, Policies: []string{"bench"}, Credential: "u:gateway", Generation: 1,
		ArgumentsSHA256: auditrecord.Digest{1}, Trace: strings.Repeat("cd", 16),
	}
	outcome := audit.Record{
		Time: time.Now(), ID: use.ID, Kind: auditrecord.KindOutcome, Agent: "Bench", Upstream: "u", Method: "tools/call", Item: "echo",
		Status: "ok",
		Micros: 1234, Bytes: 400,
	}
	const calls, writers = 200_000, 64
	var work sync.WaitGroup
	failed := make([]error, writers)
	before := usedHere()
	for w := range writers {
		work.Go(func() {
			for range calls / writers {
				failed[w] = log.Append(context.Background(), use)
				if failed[w] != nil {
					return
				}
				log.Note(outcome)
			}
		})
	}
	work.Wait()
	return (usedHere().CPU - before.CPU) / calls, errors.Join(failed...)
}

func (s steps) table() *report.Table {
	micros := func(d time.Duration) string { return fmt.Sprintf("%.2f us", float64(d)/1e3) }
	return &report.Table{Title: "CPU per call of each security step, in isolation", Columns: []string{"STEP", "CPU"}, Rows: [][]string{
		{"policy, one of 1000 applies, cached", micros(s.cached)},
		{"policy, one of 1000 applies, not cached", micros(s.uncached)},
		{"audit, two records, 64 calls at a time", micros(s.audit)},
		{"redaction of a field and of e-mail addresses, 300 bytes", micros(s.redaction)},
	}}
}
