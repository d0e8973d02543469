package people

import (
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// difference is a disagreement between the real node and the reference model. A step panics with a difference to abort
// the sequence of steps.
type difference struct{ summary, detail string }

type runner struct {
	t        *testing.T
	outside  *outside
	log      *slog.Logger
	outcomes map[string]int
}

func newRunner(t *testing.T, log slog.Handler) runner {
	return runner{t: t, outside: startOutside(t), log: slog.New(log), outcomes: map[string]int{}}
}

// run applies a sequence of steps to a new node and to the reference model, until the two disagree. It returns the steps that it carried
// out, and the disagreement if there is one.
func (r runner) run(h history) (done history, found *difference) {
	found = r.inNewWorld(func(w *world) {
		for _, s := range h {
			done = append(done, s)
			if (s.arguments["who"] != "" && (w.issuer == pruned || w.who(s).isUnspecified)) || !s.run(w, s) {
				done = done[:len(done)-1]
				continue
			}
			w.settle()
			r.compare(w)
			w.awaitRevocations()
			time.Sleep(time.Second)
			w.checkKeptAccounts()
		}
	})
	return done, found
}

// inNewWorld calls play with a new node in virtual time, and returns the difference with which play has panicked, if any.
func (r runner) inNewWorld(play func(*world)) (found *difference) {
	synctest.Test(r.t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		w := &world{outside: r.outside, dir: t.TempDir(), log: r.log}
		defer func() {
			switch cause := recover().(type) {
			case nil:
			case difference:
				found = &cause
			default:
				found = &difference{fmt.Sprint("panic: ", cause), string(debug.Stack())}
			}
			w.stop()
			time.Sleep(time.Hour) // This lets the node's remaining goroutines exit in virtual time.
		}()
		w.setUp()
		play(w)
	})
	return found
}

// isExpiring reports whether the token is so close to its expiry that the allowed clock skew decides whether it is accepted.
func (t *token) isExpiring() bool { return time.Until(t.expires).Abs() < time.Minute+time.Second }

// compare makes calls with every token that was ever issued, and compares the outcomes with the model.
func (r runner) compare(w *world) {
	for i, t := range w.tokens {
		check := func(upstream, tool, want string) {
			got, response := w.call(t, upstream, tool)
			if got != want {
				panic(difference{
					fmt.Sprintf("%s/%s with the %s token is %s, want %s", upstream, tool, t.kind, got, want),
					fmt.Sprintf("token %d, of %s: %s", i+1, t.user.id(), response),
				})
			}
			outcome, _, _ := strings.Cut(got, " ")
			r.outcomes[upstream+" "+outcome]++
		}
		u := w.caller(t)
		if t.isExpiring() || w.mayEscape(t) || (t.isUnspecified() && !t.isRevoked()) {
			r.outcomes["not compared"]++
			continue
		}
		if u == nil {
			check("wiki", "search", refused)
			continue
		}
		if isPaused(t, u) {
			check("wiki", "search", denied)
			continue
		}
		if account := w.accountOf(u); account != "" {
			check("mail", "search", allowedAs(account))
		} else if w.mailPath != pruned {
			check("mail", "search", mustConnect)
		}
		tools := w.allowedTools(t, u)
		for _, tool := range slices.Sorted(maps.Keys(tools)) {
			if tools[tool] {
				check("wiki", tool, allowed)
			} else {
				check("wiki", tool, denied)
			}
		}
	}
}

// awaitRevocations waits until the gateway has revoked the OAuth tokens of every deleted account at the authorization server.
func (w *world) awaitRevocations() {
	for deadline := time.Now().Add(2 * time.Minute); len(w.destroyed) > 0; {
		switch _, ok := w.outside.revoked.Load(w.destroyed[0]); {
		case ok:
			w.destroyed = w.destroyed[1:]
		case time.Now().After(deadline):
			panic(difference{"a destroyed account is not revoked with the client's secret", w.destroyed[0]})
		default:
			time.Sleep(time.Second)
		}
	}
}

// checkKeptAccounts checks that the gateway has not revoked a connected account that the model still keeps. Calls cannot check this for an
// account that is temporarily unusable, such as a suspended user's.
func (w *world) checkKeptAccounts() {
	for _, at := range w.tenants {
		for _, p := range at.people {
			for _, u := range p.users {
				if _, ok := w.outside.revoked.Load(u.account.name); ok && u.account.name != "" && !p.isUnspecified {
					panic(difference{"an account that must be kept is revoked", u.account.name})
				}
			}
		}
	}
}

// shrink minimizes a failing sequence of steps. It removes ever smaller blocks of steps, as long as the node and the model still disagree.
func (r runner) shrink(h history, d *difference) (history, *difference) {
	for size := max(len(h)/2, 1); size > 0; {
		before := len(h)
		for i := 0; i+size < len(h); {
			if shorter, still := r.run(slices.Concat(h[:i], h[i+size:])); still != nil {
				h, d = shorter, still
			} else {
				i += size
			}
		}
		if size > 1 || len(h) == before {
			size /= 2
		}
	}
	return h, d
}
