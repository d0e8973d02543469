package server

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConsoleShowsWhichNodesConfirmedARevocation_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	edge, late := f.join("edge", raftfsm.RoleEdge, "default"), f.join("late", raftfsm.RoleEdge, "default")
	o := newPeople(t, onlyModernEra, f, edge).operator(edge)
	o.post("signin", "token="+f.owner)
	late.catchUpWith(f)
	late.stop()

	shown := o.post("revoke", "kind=agent&id=A")
	address := shown.Request.URL.String()
	o.assertPage(shown, http.StatusOK, "Revoked agent A")
	assertThat(t, "a redirect to the revocation's page", strings.Contains(address, "/revocation?"), address)
	stateOf := func(node, state string) func() bool {
		return func() bool {
			shown = o.open(address)
			waits := strings.Contains(shown.text, "unconfirmed so far")
			assertThat(t, "the page to reload only while a node may still serve", waits == (shown.Header.Get("Refresh") != ""))
			return strings.Contains(shown.text, "<td>"+node+`<td><span class="state `+state)
		}
	}
	f.waitFor("the edge to confirm", stateOf(edge.ID(), "confirmed"))
	assertThat(t, "a warning for the stopped node, which has not confirmed", stateOf("late", "warn")())
	assertThat(t, "a paused page not to reload", o.open(address+"&paused=true").Header.Get("Refresh") == "")
	// This URL names the stopped edge as the revocation's origin. The console must answer 404, and not forward the request there and get 502.
	o.assertPage(o.open(strings.Replace(address, "origin="+f.ID(), "origin=late", 1)), http.StatusNotFound, "is not known")

	late.restart()
	f.waitFor("the late node to confirm", stateOf("late", "confirmed"))
}

func TestConsoleRevokesALeakedAdminTokenAndTheTokensItIssued(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	owner, holder := p.operator(f), p.operator(f)
	owner.post("signin", "token="+f.owner)
	leaked := regexp.MustCompile(`spa_\w+`).FindString(owner.post("settings", "role=owner").text)
	holder.post("signin", "token="+leaked)
	holder.post("settings", "role=viewer")

	shown := owner.post("revoke", "kind=token&id="+leaked)
	owner.assertPage(shown, http.StatusOK, "Revoke those too")
	id := regexp.MustCompile(`name="id" value="(at-\w+)"`).FindStringSubmatch(shown.text)
	assertThat(t, "the token's id, and not its value", id != nil && !strings.Contains(shown.text, leaked), shown.text)
	owner.assertPage(owner.post("revoke", "kind=token&withIssued=true&id="+id[1]), http.StatusOK, "and 1 admin token issued with it")
}
