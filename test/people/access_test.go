package people

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestCallsAgreeWithPreviewsAndNoRestrictionLapsesSilently(t *testing.T) {
	playAccessChanges(t, 1, 60)
}

func TestCallsAgreeWithPreviewsInManyHistories_Long(t *testing.T) {
	playAccessChanges(t, 100, 400)
}

// playAccessChanges gives and removes access at random, beside a pipeline. After each step, every caller calls every tool with each of
// their tokens.
func playAccessChanges(t *testing.T, defaultSeed, defaultSteps int) {
	const stepsPerHistory = 20 // in longer ones, the exceptions pile up and deny nearly everything
	prepare(t)
	steps := must(strconv.Atoi(cmp.Or(os.Getenv("PEOPLE_STEPS"), strconv.Itoa(defaultSteps))))
	first := must(strconv.Atoi(cmp.Or(os.Getenv("PEOPLE_SEED"), strconv.Itoa(defaultSeed))))
	r := newRunner(t, slog.DiscardHandler)
	for seed := first; (seed-first)*stepsPerHistory < steps; seed++ {
		c := &company{random: rand.New(rand.NewPCG(uint64(seed), 1))}
		d := r.inNewWorld(func(w *world) {
			c.setUp(w)
			for range stepsPerHistory {
				c.takeRandomStep()
				c.checkRestrictions()
				c.checkExport(c.exportAccess())
				for _, verdict := range c.verdicts {
					r.outcomes[verdict.String()]++
				}
			}
		})
		if d != nil {
			t.Fatalf("seed %d: %s\n%s\nafter these steps:\n%s", seed, d.summary, d.detail, strings.Join(c.steps, "\n"))
		}
	}
	t.Logf("calls: %v", r.outcomes)
}

// verdict is the result of a real call. A greater verdict is more permissive.
type verdict int

const (
	isDenied verdict = iota
	needsApproval
	isLimited
	isAllowed
)

func (v verdict) String() string { return [...]string{denied, mustBeApproved, "limited", allowed}[v] }

// use is the use of a tool of the upstream "desk" by a user or an agent, with any of their tokens.
type use struct{ caller, tool string }

// deskCall is a use with the token of one agent.
type deskCall struct {
	use
	agent string
}

type verdicts map[deskCall]verdict

// best returns the most permissive verdict of each use. A preview shows that one, because a person can choose among their tokens.
func (all verdicts) best() map[use]verdict {
	best := map[use]verdict{}
	for call, v := range all {
		best[call.use] = max(best[call.use], v)
	}
	return best
}

// callEverything replaces c.verdicts, and returns the earlier ones.
func (c *company) callEverything() (before verdicts) {
	before = c.verdicts
	c.verdicts = verdicts{}
	for _, t := range c.callers {
		for _, tool := range c.tools {
			c.verdicts[deskCall{use{t.caller, tool}, t.agent}] = c.callDesk(t, tool)
		}
	}
	return before
}

func (c *company) callDeskWith(t callerToken, tool, arguments string) verdict {
	outcome, r := c.callWith(t.token, "desk", tool, arguments)
	if isPaused := t.agent == scriptsAgent && !c.hasSelfService; isPaused != (outcome == refused) {
		panic(difference{fmt.Sprintf("the %s token of %s is %s, want it refused: %t", t.agent, t.caller, outcome, isPaused), r.String()})
	}
	switch outcome {
	case allowed:
		return isAllowed
	case mustBeApproved:
		return needsApproval
	case denied, refused:
		return isDenied
	}
	panic(difference{"a call has failed", r.String()})
}

// checkPreview compares a preview with the calls before and after its change. A caller whom the preview omits must notice nothing.
func (c *company) checkPreview(p *wire.AccessPreview, before verdicts, r response) {
	earlier := before.best()
	for u, got := range c.verdicts.best() {
		want := earlier[u]
		for _, o := range p.Outcomes {
			if !slices.ContainsFunc(o.Callers, func(g wire.NamedGrantee) bool { return g.Agent+g.User == u.caller }) {
				continue
			}
			want = predictedVerdict(o, u.tool)
			if isLost := earlier[u] != isDenied && got == isDenied; isLost != slices.Contains(o.Lost, u.tool) {
				panic(difference{fmt.Sprintf("%v was %s and is %s, but the preview lists %q as lost", u, earlier[u], got, o.Lost), r.Body.String()})
			}
		}
		if got != want {
			panic(difference{fmt.Sprintf("%v is %s, but by the preview it is %s", u, got, want), r.Body.String()})
		}
	}
}

func predictedVerdict(o *wire.AccessOutcome, tool string) verdict {
	switch {
	case slices.Contains(o.Allowed, tool):
		return isAllowed
	case slices.Contains(o.Conditional, tool):
		return isLimited
	case slices.Contains(o.AfterApproval, tool):
		return needsApproval
	}
	return isDenied
}

// restrictions holds what administrators have restricted by hand and not lifted since.
type restrictions struct {
	switchedOff map[string]bool
	excepted    map[use]bool
	limited     map[string][]use // by the policy that denies them beyond the limit
	// guardsEditors is set while a policy denies guardedTool to people's apps. It misses their own tokens, so an edit must have warned.
	guardsEditors, isWarnedOfGap bool
	admitsOnlyChosenClients      bool
}

func (r *restrictions) deny(call deskCall) bool {
	if r.admitsOnlyChosenClients && call.agent == builtInAgent {
		return true
	}
	isEditor := call.agent == builtInAgent || call.agent == chosenAgent
	isGuarded := r.guardsEditors && isEditor && call.tool == guardedTool
	return isGuarded || r.switchedOff[call.tool] || r.excepted[call.use]
}

func (c *company) checkRestrictions() {
	hasSilentGap := c.guardsEditors && !c.isWarnedOfGap
	for call, v := range c.verdicts {
		switch {
		case v == isDenied:
		case c.deny(call):
			panic(difference{fmt.Sprintf("%v is %s, want it denied", call, v), fmt.Sprintf("%+v", c.restrictions)})
		case hasSilentGap && call.agent == scriptsAgent && call.tool == guardedTool:
			panic(difference{"an own token escapes the guard for editors, and no edit has warned", fmt.Sprint(call)})
		}
	}
}
