package events

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConditionsAreAnnouncedOnceTheyLast(t *testing.T) {
	const recovered = crmFails + "|Recovered: `upstream/crm`"
	for name, c := range map[string]struct{ rounds, want string }{
		"a failure that flaps":          {"F O F O F W W", ""},
		"a failure on two nodes":        {"FOF FOF FFF", "Failing: `upstream/crm` on 2 nodes (`a`, `c`)"},
		"a recovery that flaps":         {"F F O O O F O O O", crmFails},
		"a recovery":                    {"F F O O O O", recovered},
		"one failure after a recovery":  {"F F O O O O F", recovered},
		"the failing node is silent":    {"FO FO SO SO SO SO SO", crmFails},
		"a later failing one is silent": {"FO FO FF OS OS OS OS", crmFails},
		"another node is silent":        {"FO FO OS OS OS OS", recovered},
		"a restart is no recovery":      {"FO FO UO UO UO UO UO", crmFails},
		"one success after a restart":   {"F F U U U O F", crmFails},
		"no evidence for an hour":       {"F F" + strings.Repeat(" U", 120), crmFails + "|Now unknown: `upstream/crm`"},
		"the job has moved":             {"F- F- -O -O -O -O", recovered},
		"a warning remains":             {"F F W W W W", crmFails + "|Now only a warning: `upstream/crm`"},
		"a deletion is no recovery":     {"F F - - - -", crmFails + "|No longer reported: `upstream/crm`"},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				for letters := range strings.FieldsSeq(c.rounds) {
					b.report(letters)
					b.run(1)
				}
				b.wantAfter(0, c.want)
			})
		})
	}
}

// Each step breaks or heals an upstream and adds a tool, and then disturbs the delivery at random.
func TestEachEventIsAnnouncedOnceDespiteElectionsEditsAndOutages(t *testing.T) {
	onBench(t, func(b *bench) {
		random := rand.New(rand.NewPCG(1, 2))
		for step := range 100 {
			b.report([]string{"F", "O"}[step%2])
			b.list(fmt.Sprint("u", step), "v1", "tool")
			for range random.IntN(10) {
				b.respond = nil
				switch random.IntN(4) {
				case 0:
					b.elect()
				case 1:
					b.respond = func(w http.ResponseWriter, _ string) { w.WriteHeader(http.StatusBadGateway) }
				case 2:
					settings, _ := b.Read().Settings()
					b.Must(&raftfsm.PutSettings{Settings: *settings})
				}
				b.run(1)
			}
			b.respond = nil
			b.run(4)
			got := b.read()
			for text, want := range map[string]int{"Failing": 1 - step%2, "Recovered": step % 2, "new tool": 1, connected: 0} {
				if strings.Count(got, text) != want {
					b.t.Fatalf("in step %d, the channel shows %q, want %q %d times", step, got, text, want)
				}
			}
		}
	})
}

func TestToolsGetOneLinePerServerAndHourAfterTheFirst(t *testing.T) {
	onBench(t, func(b *bench) {
		b.list("crm", "v1", "old", "pay", "refund")
		b.wantAfter(1, "The server `crm` has 2 new tools (`pay`, `refund`)")
		b.list("crm", "v2", "refund")
		b.wantAfter(1, "The server `crm` has 1 changed tool (`refund`)")
		b.list("crm", "v2", "old", "pay", "export")
		b.Must(&raftfsm.ApproveTools{Upstream: "crm", Names: []string{"pay"}})
		b.list("wiki", "v1", "read")
		b.elect()
		b.wantAfter(119, "The server `wiki` has 1 new tool (`read`)")
		b.wantAfter(1, "The server `crm` has 1 new tool (`export`) and 1 changed tool (`old`)")
		before := b.Applied()
		b.wantAfter(240, "")
		if b.Applied() != before {
			b.t.Errorf("idle rounds wrote %d commands, want none", b.Applied()-before)
		}
	})
}

func TestLineAboutToolsSaysWhichWaitForReviewAndWhy(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "off", Cedar: `forbid (principal, action, resource == Tool::"crm/old");`}})
		b.Must(&raftfsm.PutTools{Upstream: "crm", Tools: []raftfsm.Tool{{Name: "new", Digest: []byte{1}, ListedWithout: []string{"old"}}}})
		b.wantAfter(1, "The server `crm` has 1 new tool (`new`). "+
			"Waiting for review: 1 tool (`new`), because `crm` may have renamed 1 restricted tool (`old`)")
	})
}

func TestFailingWebhookIsAConditionUntilItAcceptsAPost(t *testing.T) {
	onBench(t, func(b *bench) {
		b.respond = func(w http.ResponseWriter, _ string) {
			w.Header().Set("Retry-After", "100")
			http.Error(w, "canary", http.StatusTooManyRequests)
		}
		b.report("F")
		b.run(2)
		b.wantCondition(health.Failing, "status 429")
		b.survey = Survey{"a": {States: map[string]health.State{"event_webhook": health.Failing}}}
		b.respond = nil
		b.wantAfter(3, "")
		b.wantAfter(1, event{Type: webhookResumed}.line().String())
		b.wantCondition(health.OK, "")
		b.Must(&raftfsm.DeleteSettings{Name: raftfsm.SettingsName})
		b.report("F")
		b.wantAfter(3, "")
		b.wantCondition("", "")
	})
}

func TestLeaderNeitherPostsWithoutAQuorumNorRepeatsWhatItCannotRecord(t *testing.T) {
	onBench(t, func(b *bench) {
		b.report("F")
		b.isCutOff = true
		b.wantAfter(5, "")
		b.isCutOff = false
		b.isUnwritable = true
		b.wantAfter(5, crmFails)
		b.isUnwritable = false
		b.run(1)
		b.elect()
		b.wantAfter(5, "")
	})
}

// restore restores a backup of the present state. Without hasKey, its secrets cannot be decrypted.
func (b *bench) restore(hasKey bool) {
	state := b.State.State
	merged, err := raftfsm.Merge(state, state, raftfsm.MergeOptions{Reseal: func(v raftfsm.SealedValue) (map[string][]byte, error) {
		if !hasKey {
			return nil, nil
		}
		return map[string][]byte{v.Slot: v.Sealed}, nil
	}})
	if err != nil {
		b.t.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := merged.Write(&snapshot); err != nil {
		b.t.Fatal(err)
	}
	if err := state.Restore(&snapshot); err != nil {
		b.t.Fatal(err)
	}
}

func TestNewURLAndRestoreStartFromThePresent(t *testing.T) {
	onBench(t, func(b *bench) {
		b.report("F")
		b.wantAfter(2, crmFails)
		b.list("crm", "v2", "old", "new")
		b.setWebhook()
		b.wantAfter(5, connected+"|"+crmFails)
		b.list("crm", "v3", "old", "newer")
		b.restore(true)
		b.wantAfter(5, connected+"|"+crmFails)
		b.restore(false)
		b.wantAfter(5, "")
		b.wantCondition(health.Failing, "lost in a restore")
	})
}

func TestLeaderHoldsNoOldStateBetweenRounds(t *testing.T) {
	onBench(t, func(b *bench) {
		mustBeFreed := b.Mark()
		b.run(1)
		mustBeFreed()
	})
}
