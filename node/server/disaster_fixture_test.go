package server

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// drill is a cluster with users, on which a test carries out a recovery procedure from docs/operate/recover.md. Each user has signed in,
// and has connected accounts at the upstreams "crm" and "wiki". One user has also connected the shared account of the upstream "desk". The
// refresh tokens of "wiki" can be reused, and all others work only once.
type drill struct {
	*callers
	wiki, desk *issuer
	// These three users are named for what they do after the backup: one refreshes tokens, one does nothing, and one leaves the company.
	busy, idle, gone *leaver
	tokens           map[*leaver]string
	// This browser, the MCP client (editor) and its tokens belong to the user who stays active after the backup.
	browser     *browser
	editor      *app
	editorToken string
	accessToken string // the editor's access token
	archive     bytes.Buffer
	kek         *crypto.KEK
}

const drillProvider = `,"scopes":["offline_access"],"provisioning":{"token":"` + provisioningToken + `"}`

func newDrill(t *testing.T) *drill {
	f := launchInRegion(t, "a", "eu")
	d := &drill{callers: newCallers(t, f), wiki: newIssuer(t), desk: newIssuer(t), tokens: map[*leaver]string{}}
	d.provider("corp", d.company, drillProvider)
	d.at = newIssuer(t)
	d.crm = newProtectedUpstream(t, onlyModernEra, d.at)
	d.applyUpstream("")
	d.wiki.configure(func(i *issuer) { i.NonRotating = true })
	d.apply("Upstream", "upstreams/wiki", `{"url":"`+newProtectedUpstream(t, onlyModernEra, d.wiki).URL+
		`/mcp","credential":{"grant":"authorization_code","reuse":"non-rotating"}}`)
	d.gone = d.connectPerson("crm", "wiki")
	d.shareDesk(d.gone)
	d.idle, d.busy = d.connectPerson("crm", "wiki"), d.connectPerson("crm", "wiki")
	d.editor = d.newApp(f)
	d.accessToken, d.editorToken = d.editor.redeem(f, "", d.editor.code(d.browser), nil)
	_, err := d.client().SaveBackup(t.Context(), &d.archive, backups.Verify)
	d.must(err)
	d.kek, err = crypto.OpenKEK(t.Context(), filepath.Join(f.cfg.DataDir, "node.key"))
	d.must(err)
	return d
}

func (d *drill) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *drill) node() *fixture { return d.nodes[0] }

func (d *drill) client() *client.Client {
	return client.New(d.node().URL(), crypto.SecretString(d.node().owner), d.rt)
}

func (d *drill) connectPerson(upstreams ...string) *leaver {
	l := d.hire(d.node())
	d.company.setNextSignIn(l.name, l.sid)
	d.browser = d.browse()
	for _, name := range upstreams {
		d.browser.assertPage(d.browser.press(d.browser.open("/connect/"+name), "connect"), http.StatusOK, name+" is connected")
	}
	d.tokens[l] = d.token(l.user()).Token
	return l
}

// shareDesk makes the user of the current browser an operator, and has them connect the shared account of the upstream "desk".
func (d *drill) shareDesk(l *leaver) {
	d.provider("corp", d.company, drillProvider+`,"admins":{"operator":["user:`+l.name+`"]}`)
	d.apply("Upstream", "upstreams/desk", `{"url":"`+newProtectedUpstream(d.t, onlyModernEra, d.desk).URL+
		`/mcp","credential":{"grant":"authorization_code","shared":true}}`)
	d.browser.assertPage(d.browser.press(d.browser.open("/connect/desk"), "share"), http.StatusOK, "desk is connected")
}

// sharedAccountLasts reports whether the shared upstream account can still be refreshed and used for a call.
func (d *drill) sharedAccountLasts() bool {
	if !d.refreshCredential("desk:account") {
		return false
	}
	_, body := d.callTool(d.node(), "desk", d.tokens[d.idle])
	return strings.Contains(body, `"done"`)
}

func (d *drill) refresh(upstream string, l *leaver) (isRenewed bool) {
	return d.refreshCredential(upstream + ":user/" + l.user())
}

func (d *drill) refreshCredential(id string) (isRenewed bool) {
	a := d.node().admin(http.MethodPost, "/v1/credentials/"+url.PathEscape(id)+"/refresh", "")
	return strings.Contains(a.body, `"outcome":"renewed"`)
}

func (d *drill) deactivateLeaver() {
	d.scim(d.node(), http.MethodPut, "/Users/"+d.gone.account, d.gone.resource(false))
}

// goOn simulates the users' activity between the backup and the disaster.
func (d *drill) goOn() {
	for _, upstream := range []string{"crm", "wiki", "@corp"} {
		assertThat(d.t, "a refresh at "+upstream, d.refresh(upstream, d.busy))
	}
	d.deactivateLeaver()
}

// restore restores the backup. It returns the dry run's forecast of how many connected accounts will still work.
func (d *drill) restore() []wire.AccountSurvival {
	source := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(d.archive.Bytes())), nil }
	found, err := admin.VerifyBackup(source, d.kek)
	d.must(err)
	leader, target, err := d.client().Leader(d.t.Context())
	d.must(err)
	keyrings, err := found.KeyringsFor(target)
	d.must(err)
	preview, err := leader.DryRunRestore(d.t.Context(), source, keyrings, true)
	d.must(err)
	_, err = leader.Restore(d.t.Context(), source, keyrings, true)
	d.must(err)
	return preview.Accounts
}

func (d *drill) restoreIntoRunningCluster() []wire.AccountSurvival {
	d.goOn()
	release, held := make(chan struct{}), make(chan struct{}, 1)
	defer close(release)
	d.at.configure(func(i *issuer) { i.hold, i.held = release, held })
	c := d.credential(d.busy.user())
	d.node().apply(&raftfsm.RequestRefresh{Time: 1, Credential: c.ID, Generation: c.Generation})
	d.node().waitFor("a refresh to be in flight", func() bool { return len(held) > 0 })
	d.at.configure(func(i *issuer) { i.hold = nil })
	return d.restore()
}

// loseAllNodes restores the backup into a new cluster that is already in use. That cluster has been configured, and has registered its own
// OAuth client at the upstream "crm", because a user has connected an account.
func (d *drill) loseAllNodes() []wire.AccountSurvival {
	d.goOn()
	d.node().stop()
	d.nodes[0] = launchInRegion(d.t, "a", "eu")
	d.rt = &transcript{RoundTripper: d.node().protocols()["HTTP/2.0"]}
	d.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`"}`)
	d.provider("corp", d.company, drillProvider)
	d.applyUpstream("")
	cookies := d.browser.client.Jar
	early := d.connectPerson("crm")
	d.browser.client.Jar = cookies
	counts := d.restore()
	_, refusal := d.callTool(d.node(), "notes", d.accessToken)
	assertThat(d.t, "an old access token to be called invalid once", strings.Count(refusal, " valid") == 1, refusal)
	assertThat(d.t, "the new cluster's own account to continue", d.refresh("crm", early))
	return counts
}

func (d *drill) returnToDiskSnapshot() []wire.AccountSurvival {
	f, snapshot := d.node(), d.t.TempDir()
	f.cfg.Bootstrap = false
	f.stop()
	d.must(os.CopyFS(snapshot, os.DirFS(f.cfg.DataDir)))
	d.must(errors.Join(os.Chmod(snapshot, 0o700), os.Chmod(filepath.Join(snapshot, "node.key"), 0o600)))
	d.start()
	d.goOn()
	f.stop()
	f.cfg.DataDir = snapshot
	stopped, err := OpenRolledBack(snapshot)
	d.must(err)
	d.must(errors.Join(stopped.MarkRolledBack(true), stopped.Close()))
	d.start()
	counts, err := d.client().TryRefreshTokens(d.t.Context(), true)
	d.must(err)
	return counts.Accounts
}

func (d *drill) recoverFromOneVoter() []wire.AccountSurvival {
	f := d.node()
	d.goOn()
	b, c := f.join("b", raftfsm.RoleVoter, "eu"), f.join("c", raftfsm.RoleVoter, "eu")
	f.waitForVoters(3)
	for _, n := range []*fixture{b, c, f} {
		n.stop()
	}
	stopped, err := OpenStopped(f.cfg.DataDir)
	d.must(err)
	counts, err := CountRecoverySurvival(stopped)
	d.must(err)
	_, err = stopped.Recover([]string{"a"}, nil)
	d.must(errors.Join(err, stopped.Close()))
	f.cfg.Bootstrap = false
	d.start()
	return counts
}

func (d *drill) start() {
	f := d.node()
	f.restart()
	f.waitFor("the node to serve", func() bool {
		_, body := d.callTool(f, "notes", f.token)
		return strings.Contains(body, `"done"`)
	})
}

// survivors expires all access tokens at their issuers, and counts the remaining employees who can still call the upstream.
func (d *drill) survivors(upstream string) (count int) {
	d.node().waitFor("the end of the refresh in flight", func() bool {
		c := d.credential(d.busy.user())
		return c.Attempt == nil || c.State != raftfsm.CredentialActive
	})
	for _, at := range []*issuer{d.at, d.wiki} {
		at.configure(func(i *issuer) {
			for _, family := range i.Families {
				family.Expires = time.Now()
			}
		})
	}
	for _, l := range []*leaver{d.busy, d.idle} {
		d.refresh(upstream, l)
		if _, body := d.callTool(d.node(), upstream, d.tokens[l]); strings.Contains(body, `"done"`) {
			count++
		}
	}
	return count
}

func (d *drill) hasRisk(kind, says string) bool {
	found, err := d.client().Health(d.t.Context())
	d.must(err)
	return slices.ContainsFunc(found.Risks, func(r wire.Risk) bool { return r.Kind == kind && strings.Contains(r.Message, says) })
}

func (d *drill) checkSessionsAndLeaver(isStateCurrent bool) {
	assertThat(d.t, "the browser's session to last only in a current state", (d.countSignedInNodes(d.browser) == 1) == isStateCurrent)
	assertThat(d.t, "a warning of leavers only in an old state", d.hasRisk("leavers", "3 pause within a day") != isStateCurrent)
	if isStateCurrent {
		access, _ := d.editor.renew(d.node(), "", d.editorToken)
		d.assertAllowed("notes", access)
		d.assertTokenRefused("notes", d.tokens[d.gone], "revoked")
		return
	}
	d.editor.renew(d.node(), "invalid_grant", d.editorToken)
	d.scim(d.node(), http.MethodPut, "/Users/"+d.idle.account, d.idle.resource(true))
	view := d.node().cluster.Read()
	gone, _ := view.User(d.gone.user())
	idle, _ := view.User(d.idle.user())
	left := time.Until(identity.PauseTime(view, gone))
	assertThat(d.t, "the leaver to pause in a day", left > 23*time.Hour && left <= 24*time.Hour, left)
	assertThat(d.t, "no pause for a user whom SCIM has confirmed", identity.PauseTime(view, idle).IsZero())
	d.deactivateLeaver()
	d.assertTokenRefused("notes", d.tokens[d.gone], "revoked")
}
