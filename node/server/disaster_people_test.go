package server

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// The expected results are those that the table "Who keeps their accounts" in docs/reference/restore.md promises.
func TestDisasterRecoveryKeepsAccountsAndBlocksDepartedUsers_Long(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		procedure func(*drill) []wire.AccountSurvival
		// These fields count connected accounts whose refresh tokens work only once:
		//   - announced: those that the recovery reports as lost.
		//   - survive: those of the two remaining users that still work.
		//   - afterChoice: those that work after the operator tells the gateway to try the old refresh tokens.
		announced, survive, afterChoice int
		isStateCurrent                  bool
	}{
		"restore into the running cluster": {(*drill).restoreIntoRunningCluster, 0, 2, 2, true},
		"loss of all nodes":                {(*drill).loseAllNodes, 3, 0, 1, false},
		"disk snapshots":                   {(*drill).returnToDiskSnapshot, 3, 0, 1, false},
		"recovery":                         {(*drill).recoverFromOneVoter, 2, 0, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDrill(t)
			wantCount := func(what string, got, want int) {
				t.Helper()
				assertThat(t, fmt.Sprint(want, " ", what), got == want, got)
			}
			counts := c.procedure(d)
			wantCount("upstreams in the announcement", len(counts), 4)
			losses := map[string]int{"crm": c.announced, "@corp": c.announced, "desk": min(c.announced, 1)}
			for _, n := range counts {
				wantCount("announced losses at "+n.Upstream, n.Reconnect, losses[n.Upstream])
			}
			wantCount("repeatable accounts", d.survivors("wiki"), 2)
			wantCount("single-use accounts", d.survivors("crm"), c.survive)
			assertThat(t, "doctor to count the same", d.hasRisk("accounts", fmt.Sprint("reconnect: ", c.announced)) == (c.announced > 0))
			assertThat(t, "the shared account to last unless its loss was announced", d.sharedAccountLasts() == (losses["desk"] == 0))
			d.at.assertNoTokenReused()
			d.checkSessionsAndLeaver(c.isStateCurrent)

			_, err := d.client().TryRefreshTokens(t.Context(), false)
			d.must(err)
			choices := slices.DeleteFunc(d.node().records(audit.Filter{Kind: string(auditrecord.KindAdmin)}), func(r audit.Record) bool {
				return r.Change != "try"
			})
			wantCount("audit records of the choice", len(choices), min(c.announced, 1))
			wantCount("single-use accounts after the choice", d.survivors("crm"), c.afterChoice)
			assertThat(t, "the trial of a sign-in to succeed unless it was spent", d.refresh("@corp", d.busy) == c.isStateCurrent)
			wantCount("repeatable accounts after the trial of a sign-in", d.survivors("wiki"), 2)

			d.restore()
			_, err = d.client().TryRefreshTokens(t.Context(), false)
			d.must(err)
			wantCount("single-use accounts after another restore", d.survivors("crm"), c.afterChoice)
			assertThat(t, "the shared account to last after the choice and another restore", d.sharedAccountLasts())
			d.desk.assertNoTokenReused()
			d.at.configure(func(i *issuer) { wantCount("spent tokens at the issuer", len(i.Reused), 2-c.afterChoice) })
			d.assertTokenRefused("notes", d.tokens[d.gone], "revoked")
		})
	}
}
