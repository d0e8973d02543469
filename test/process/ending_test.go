package process

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The test crosses each kind of credential with each way in which a credential or a name can end, and checks everything that may hold on
// to it: see holders. Cached tokens and connections with client certificates are kinds of credential, so each holder checks those.
func TestWhatEndsEndsEverywhere_Long(t *testing.T) {
	t.Parallel()
	for _, kind := range credentialKinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			o := newOffice(t)
			for _, way := range endings {
				if way.appliesTo == nil || way.appliesTo(kind) {
					o.run(way.name, func() { o.checkEnding(kind, way) })
				}
			}
		})
	}
}

func TestNothingKeepsAReplacedKey(t *testing.T) {
	t.Parallel()
	newOffice(t).checkEnding(credentialKinds[0], endings[0])
}

// credentialKind is a way in which the gateway gets a credential for an account.
type credentialKind struct {
	name, subject string
	// query and spec are parts of the upstream's document, with the placeholders of desk.applyUpstreams.
	query, spec string
	// button is the one with which alice supplies the credential, if a person must.
	button                string
	isRefreshed, isHosted bool
}

const notebookOAuth = `"grant":"authorization_code","authorizeURL":"SERVER/authorize","tokenURL":"SERVER/token","clientID":"gateway"`

var credentialKinds = []credentialKind{
	{
		name: "shared key", subject: "gateway", isHosted: true,
		spec: `"credential":{"grant":"static","header":{"name":"X-Key","value":"KEY"}ASSERTION}`,
	},
	{
		name: "personal key", subject: "user/" + alice, button: "enter", isHosted: true,
		spec: `"credential":{"grant":"static","eachUser":true,"headers":[{"name":"X-Key"}]ASSERTION}`,
	},
	{name: "personal account", subject: "user/" + alice, button: "connect", isRefreshed: true, spec: `"credential":{` + notebookOAuth + `}`},
	{
		name: "shared account", subject: "account", button: "share", isRefreshed: true,
		spec: `"credential":{"shared":true,` + notebookOAuth + `}`,
	},
	{
		name: "cached token", subject: "gateway", isRefreshed: true,
		spec: `"credential":{"grant":"client_credentials","tokenURL":"SERVER/token","clientID":"gateway","clientSecret":"KEY"}`,
	},
	{name: "fixed header", subject: "headers", spec: `"credential":{"grant":"assertion","headers":[{"name":"X-Key","value":"KEY"}]}`},
	{name: "key in the URL", subject: "url", query: "?key=KEY", spec: `"credential":{"grant":"none"}`},
	{name: "client certificate", subject: "tls", spec: "CERTIFICATE"},
}

// loss says what has ended.
type loss int

const (
	nothingLost loss = iota
	accountReplaced
	accountWithdrawn
	upstreamRemoved
	callerRemoved
)

// ending is a way to end something. After a withdrawal or a removal, checkEnding creates the thing again under the same name.
type ending struct {
	name      string
	loss      loss
	end       func(*desk)
	appliesTo func(credentialKind) bool // nil means all
}

func isHosted(k credentialKind) bool { return k.isHosted }

func isPersonal(k credentialKind) bool { return k.subject == "user/"+alice }

var endings = []ending{
	{"replace", accountReplaced, func(d *desk) { d.supply("new") }, nil},
	{"disconnect", accountWithdrawn, atEachUpstream((*desk).disconnect), isPersonal},
	{"revoke", accountWithdrawn, atEachUpstream(func(d *desk, name string) { d.revoke("credential", name+":"+d.kind.subject) }), nil},
	{"delete", upstreamRemoved, atEachUpstream(func(d *desk, name string) { d.admin(http.MethodDelete, "/upstreams/"+name, "") }), nil},
	{"prune", upstreamRemoved, func(d *desk) { d.prune("Upstream") }, nil},
	// The agent's end does not depend on the credential, so its rows take only the kinds that have every holder.
	{"revoke the agent", callerRemoved, func(d *desk) {
		d.revoke("agent", d.name)
		d.nodes[0].mustRun("admit", "agent", d.name)
	}, isHosted},
	{"delete the agent", callerRemoved, func(d *desk) { d.admin(http.MethodDelete, "/agents/"+d.name, "") }, isHosted},
	{"prune the agent", callerRemoved, func(d *desk) { d.prune("Agent") }, isHosted},
	{"revoke the user", callerRemoved, func(d *desk) {
		d.revoke("user", alice)
		d.supply("new") // she signs in again on the way
	}, isPersonal},
	{"nothing", nothingLost, (*desk).changeAllButTheAccount, nil},
}

func atEachUpstream(do func(d *desk, name string)) func(*desk) {
	return func(d *desk) {
		for _, suffix := range d.suffixes() {
			do(d, d.name+"-"+suffix)
		}
	}
}

// desk is one row of the table: an agent that acts for alice, and upstreams that all have the same kind of credential.
type desk struct {
	*office
	name           string // of the agent and the tool set, and the prefix of the upstreams
	kind           credentialKind
	way            ending
	server         *notebook
	token, account string
	isEdited       bool
}

func (o *office) checkEnding(kind credentialKind, way ending) {
	o.desks++
	d := &desk{office: o, name: fmt.Sprint("desk", o.desks), kind: kind, way: way, server: newNotebook(o.t)}
	defer o.prune("Upstream")
	d.createAgent()
	d.supply("old")
	o.apply(documentOf("Toolset", d.name, `"include":[{"upstream":"%s-sessions"}]`, d.name))
	bystanderSaw := o.bystander.call("whoami")
	applicable := slices.DeleteFunc(slices.Clone(holders), func(h holder) bool { return h.needsHost && !kind.isHosted })
	var checks []func()
	for _, h := range applicable {
		checks = append(checks, h.hold(d))
	}

	way.end(d)
	switch way.loss {
	case accountWithdrawn, upstreamRemoved:
		d.assertNoCalls()
		d.supply("new")
	case callerRemoved:
		d.assertNoCalls()
		d.createAgent()
	}

	for i, h := range applicable {
		o.run(h.name, checks[i])
	}
	if got := o.bystander.call("whoami"); got != bystanderSaw || !strings.Contains(got, "as other") {
		o.t.Errorf("the bystander's call = %s, want %s", got, bystanderSaw)
	}
}

func (d *desk) suffixes() []string {
	if d.kind.isHosted {
		return []string{"sessions", "stateless", "pinned", "stdio"}
	}
	return []string{"sessions", "stateless", "pinned"}
}

func (d *desk) createAgent() {
	d.apply(documentOf("Agent", d.name, `"roles":["staff"]`))
	d.token = memberOf(d.admin(http.MethodPost, "/tokens", fmt.Sprintf(`{"agent":%q,"user":%q}`, d.name, alice)), "token")
}

// supply gives the upstreams the credential of an account, and creates them if necessary.
func (d *desk) supply(account string) {
	d.account = account
	d.applyUpstreams()
	if d.kind.button != "" {
		d.server.signIn(account)
		atEachUpstream(func(d *desk, name string) { d.press("/connect/"+name, d.kind.button, keyOf(account)) })(d)
	}
}

func (d *desk) applyUpstreams() {
	certificate, key := certificateOf(d.t, d.account)
	var documents []string
	for _, suffix := range d.suffixes() {
		origin, assertion := d.server.URL, ""
		if suffix == "stdio" {
			origin, assertion = d.hostURL, `,"assertion":{}`
		}
		timeout := "60s"
		if d.isEdited && suffix != "stateless" { // an edit would void that upstream's approval
			timeout = "90s"
		}
		fill := strings.NewReplacer("SERVER", origin, "KEY", keyOf(d.account), "ASSERTION", assertion,
			"CERTIFICATE", fmt.Sprintf(`"clientCert":%q,"clientKey":%q`, certificate, key)).Replace
		documents = append(documents, documentOf("Upstream", d.name+"-"+suffix,
			`"url":%q,"caCert":%q,"timeout":%q,"pin":%t,"toolLimits":{"capped":{"perDay":%d}},%s`,
			fill("SERVER/"+suffix+d.kind.query), encodePEM("CERTIFICATE", d.server.Certificate().Raw),
			timeout, suffix == "pinned", dailyCap, fill(d.kind.spec)))
	}
	d.apply(documents...)
}

// changeAllButTheAccount edits the upstreams, supplies the same key again, refreshes the token twice, and rotates the keyrings.
func (d *desk) changeAllButTheAccount() {
	d.isEdited = true
	d.applyUpstreams()
	if d.kind.isRefreshed {
		for range 2 {
			atEachUpstream(func(d *desk, name string) {
				d.admin(http.MethodPost, "/credentials/"+url.PathEscape(name+":"+d.kind.subject)+"/refresh", "")
			})(d)
		}
	} else {
		d.supply(d.account)
	}
	d.nodes[0].mustRun("keys", "rotate")
	unfinished := regexp.MustCompile(`"step":"(add-key|distribute|reseal)"`)
	d.await("the credentials to be sealed again", func() bool { return !unfinished.MatchString(d.admin(http.MethodGet, "/keys", "")) })
}

func (d *desk) assertNoCalls() {
	for _, suffix := range d.suffixes() {
		for _, c := range d.onBothNodes(d.direct(suffix)) {
			if got := c.call("whoami"); strings.Contains(got, "sent by") {
				d.t.Errorf("after the end, a call at %s = %s, want a refusal", c.path, got)
			}
		}
	}
}
