package process

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// One node is dead and cannot confirm a revocation. `sallyport revoke --wait` cannot tell a dead node from a partitioned one. So it must
// wait until a partitioned node would have stopped serving calls, and then succeed.
func TestRevokeCommandWaitsUntilAnUnreachableNodeMustHaveStoppedServing_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := startVotersAndEdge(t)
	all[0].addUpstream(s)
	leads, others := findLeader(t, all)
	killed := others[slices.IndexFunc(others, func(n *node) bool { return n.id() != "e" })]
	left := slices.DeleteFunc(slices.Clone(all), func(n *node) bool { return n == killed })
	issued := map[*node]wire.IssuedToken{}
	for _, n := range left {
		issued[n] = leads.issueToken("A")
	}
	inJSON := leads.issueToken("A")
	killed.kill()
	for _, n := range left {
		status, out, errOut := n.runCommand("revoke", "token", issued[n].ID, "--wait")
		want := `^ended token ` + issued[n].ID + ` of agent A in .*\nnot confirmed by ` + killed.id() + `: stopped serving by 20\d\d-.*\n$`
		if status != 0 || errOut != "" || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("through %s: exit status %d, stdout %q, stderr %q, want exit 0 and stdout matching %s", n.id(), status, out, errOut, want)
		}
		for _, at := range left {
			status, body, err := exchange(at.newTransport(), at.newRequest(t, issued[n].Text, "tools/call", "echo", "{}"))
			if err != nil || status != 401 {
				t.Errorf("call with a revoked token on %s = %d %s, %v, want 401", at.id(), status, body, err)
			}
		}
	}
	var answer wire.RevocationAnswer
	out := leads.mustRun("revoke", "token", inJSON.ID, "--wait", "-o", "json")
	err := json.NewDecoder(strings.NewReader(out)).Decode(&answer)
	if err != nil || !answer.Stopped || answer.StopsServing.After(time.Now()) || !slices.Equal(answer.Missing, []string{killed.id()}) {
		t.Errorf("revoke printed %s (err %v), want only the killed node missing, and no longer serving", out, err)
	}
}
