package people

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

func TestNodeAgreesWithModel(t *testing.T) {
	prepare(t)
	if text := os.Getenv("PEOPLE_HISTORY"); text != "" {
		newRunner(t, slog.NewTextHandler(t.Output(), nil)).replay(text)
		return
	}
	playRandomHistories(t, drawHistory, 500)
}

func TestUserAccessMatchesAReferenceModelInSequencesOfRelatedChanges_Long(t *testing.T) {
	prepare(t)
	playRandomHistories(t, drawFromOutline, 1200)
}

func playRandomHistories(t *testing.T, draw func(seed uint64) history, defaultSteps int) {
	// The number of workers decides which seeds are used, so it is fixed to make every machine run the same sequences.
	const workers = 4
	wanted := must(strconv.Atoi(cmp.Or(os.Getenv("PEOPLE_STEPS"), strconv.Itoa(defaultSteps))))
	seed := must(strconv.ParseUint(cmp.Or(os.Getenv("PEOPLE_SEED"), "1"), 10, 64))
	var total atomic.Int64
	began := time.Now()
	t.Cleanup(func() { t.Logf("%d steps in %s", total.Load(), time.Since(began).Round(time.Millisecond)) })
	for worker := range uint64(workers) {
		t.Run(fmt.Sprint(worker), func(t *testing.T) {
			t.Parallel()
			r := newRunner(t, slog.DiscardHandler)
			for steps, seed := 0, seed+worker; steps*workers < wanted; seed += workers {
				done, d := r.run(draw(seed))
				steps += len(done)
				total.Add(int64(len(done)))
				if d != nil {
					done, d = r.shrink(done, d)
					t.Fatalf("seed %d: %s\n%s\nPEOPLE_HISTORY='%s'", seed, d.summary, d.detail, done)
				}
			}
			t.Logf("calls: %v", r.outcomes)
		})
	}
}

// These sequences of steps are written out, because a short random run seldom generates them.
func TestUserAccessMatchesAReferenceModelInRareSequencesOfChanges(t *testing.T) {
	prepare(t)
	r := newRunner(t, slog.DiscardHandler)
	for _, text := range []string{
		"edit-grace grace=36h; provision who=ada; connect who=ada; deactivate who=ada; provision who=ada; approve-editor who=ada",
		"connect who=ada; trade who=ada; change-password who=ada; pass-minute; trade who=ada; sign-in who=ada",
		"provision who=ada; name-group name=contractor; join-or-leave who=ada; issue who=ada; name-group name=staff; delete-group",
		"provision who=ada; name-group name=contractor; present who=ada groups=staff; name-group name=staff",
		"provision who=ada; name-group name=staff; sign-in who=ada groups=contractor; revoke-user who=ada; issue who=ada",
		"provision who=ada; connect who=ada; present who=ada; edit-issuer to=/wrong; deactivate who=ada; undo-issuer; sign-in who=ada",
		"provision who=cy; deactivate who=cy; admit who=cy; edit-user-claim; pass-minute; present who=cy; sign-in who=cy",
		"sign-in who=ada; disable who=ada; pass-minute; present who=ada; erase who=ada; enable who=ada",
		"edit-claims; present who=ada; compromise who=ada",
		"revoke-user who=ada; edit-issuer to=/wrong; trade who=ada",
		"approve-editor who=ada; delegate who=ada; revoke-editors; prune-agents; refresh-editor who=ada; approve-editor who=ada; prune-agents",
		"approve-editor who=bob; issue-for-colleague who=bob; change-password who=ada; sign-in who=ada; suspend who=ada; admit who=ada; " +
			"sign-in who=ada",
		"provision who=ada; sign-in who=bob; issue-for-colleague who=bob; deactivate who=ada; provision who=ada; sign-in who=ada",
		"edit-scopes; sign-in who=bob; issue-for-colleague who=bob; fail-refresh who=ada answer=entra/second-factor; sign-in who=ada; " +
			"fail-refresh who=ada answer=okta/revoked; sign-in who=ada",
		"create-token who=ada; issue who=ada; present who=ada; pass-days hours=25; trade who=ada; trade-own-token who=ada; sign-in who=ada",
		"edit-scopes; provision who=ada; create-token who=ada; trade-own-token who=ada; " +
			"fail-refresh who=ada answer=okta/revoked; create-token who=ada",
		"edit-scopes; provision who=ada; create-token who=ada; trade-own-token who=ada; issue who=ada; " +
			"fail-refresh who=ada answer=entra/second-factor; trade-own-token who=ada; sign-in who=ada",
		"edit-scopes; create-token who=ada; fail-refresh who=ada answer=entra/consent; revoke-user who=ada; sign-in who=ada",
		"edit-scopes; create-token who=ada; fail-refresh who=ada answer=glewlwyd/wrong-secret",
		"create-token who=ada; trade-own-token who=ada; edit-self-service life=0h; create-token who=ada; edit-self-service life=720h",
		"create-token who=ada; log-out who=ada; edit-self-service life=36h; edit-self-service life=720h; pass-days hours=97",
		"sign-in who=bob; edit-user-claim; sign-in who=bob; erase who=bob; edit-user-claim; issue who=bob",
		"provision who=cy; edit-issuer to=/wrong; trade who=cy; deactivate who=cy",
		"provision who=cy; edit-issuer to=/wrong; redeem-id-jag who=cy; deprovision who=cy",
		"edit-user-claim; sign-in who=ada type=staff domain=staff; edit-user-claim; issue who=ada",
		"edit-scopes; connect who=ada; approve-editor who=ada; issue who=ada; trade who=ada; " +
			"fail-refresh who=ada answer=dex/revoked; sign-in who=ada",
		"edit-scopes; provision who=ada; approve-editor who=ada; issue who=ada; " +
			"fail-refresh who=ada answer=glewlwyd/revoked; refresh-editor who=ada",
		"edit-scopes; approve-editor who=ada; issue who=ada; fail-refresh who=ada answer=entra/sign-in-frequency",
		"edit-scopes; approve-editor who=ada type=staff; refresh-sign-in who=ada; refresh-sign-in who=ada type=staff; refresh-sign-in who=ada",
		"provision who=ada; name-group name=staff; join-or-leave who=ada; deactivate who=ada; pass-login who=ada; approve-editor who=ada",
		"edit-scopes; approve-editor who=ada groups=staff; refresh-sign-in who=ada; restart; refresh-sign-in who=ada groups=staff",
		"edit-scopes; approve-editor who=ada groups=contractor; approve-editor who=bob groups=staff; refresh-sign-in who=ada",
		"edit-scopes; sign-in who=bob groups=staff; approve-editor who=ada groups=staff; revoke-user who=bob; refresh-sign-in who=ada",
		"edit-scopes; toggle-groups-in-refreshes; approve-editor who=ada groups=staff; approve-editor who=bob groups=contractor; " +
			"refresh-sign-in who=ada groups=staff; refresh-sign-in who=bob groups=contractor",
		"sign-in who=cy; suspend who=cy; edit-user-claim; pass-minute; present who=cy",
		"provision who=cy; sign-in who=cy; suspend-record who=cy; pass-minute; present who=cy names=new domain=staff",
		"provision who=bob; edit-issuer to=/wrong; disable who=bob; undo-issuer; pass-minute; trade who=bob",
	} {
		r.replay(text)
	}
}

func prepare(t *testing.T) {
	t.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true")
}

func (r runner) replay(text string) {
	h := parseHistory(text)
	if done, d := r.run(h); d != nil {
		r.t.Errorf("%s\n%s\nPEOPLE_HISTORY='%s'", d.summary, d.detail, done)
	} else if len(done) < len(h) {
		r.t.Errorf("only these steps were possible: %s\nwant all of: %s", done, h)
	}
}
