package process

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// enableSignIn gives the node an identity provider with the user alice, and a policy that permits her everything.
func (n *node) enableSignIn() {
	n.t.Helper()
	provider, err := idp.Start(context.WithoutCancel(n.t.Context()), idp.Config{
		Clients: []idp.Client{{ID: "sallyport"}}, People: []idp.Person{{Subject: "alice", Name: "Alice"}},
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(provider.Close)
	provider.AllowRedirect("sallyport", n.url+"/callback")
	n.put(&manifest.Cluster{Envelope: envelope(manifest.KindCluster, "default"), Spec: manifest.ClusterSpec{PublicURL: n.url}})
	n.put(&manifest.IdentityProvider{Envelope: envelope(manifest.KindIdentityProvider, "corp"), Spec: manifest.IdentityProviderSpec{
		Issuer: provider.Issuer(), ClientID: "sallyport", ClientSecret: manifest.NewSecret(provider.ClientSecret("sallyport")),
	}})
	n.put(policy("alice", `permit (principal == User::"corp#alice", action, resource);`))
}

func (n *node) makeAliceOwner() {
	n.t.Helper()
	provider, file := n.mustRun("get", "identityprovider", "corp", "-o", "yaml"), filepath.Join(n.t.TempDir(), "admins.yaml")
	provider = strings.Replace(provider, "\nspec:\n", "\nspec:\n  admins: {owner: ['user:alice']}\n", 1)
	if err := os.WriteFile(file, []byte(provider), 0o600); err != nil {
		n.t.Fatal(err)
	}
	n.mustRun("apply", "-f", file)
}

// browser simulates a user's browser during a sign-in.
type browser struct {
	t    *testing.T
	http *browsertest.Browser
}

func newBrowser(t *testing.T, n *node) browser {
	b := browser{t: t, http: browsertest.New(n.newTransport())}
	b.http.Timeout = patience
	return b
}

// signIn opens a sign-in URL, signs in as alice, approves the OAuth client, and follows the redirects. It returns the last page's HTML.
func (b browser) signIn(address string) string {
	b.t.Helper()
	page := b.mustLoad(b.http.Open(timeoutContext(b.t), address))
	for range 5 {
		if next := page.ImmediateRefresh(); next != "" {
			page = b.mustLoad(b.http.Open(timeoutContext(b.t), next))
			continue
		}
		forms, err := browsertest.Forms(page.Source)
		if err != nil {
			b.t.Fatal(err)
		}
		if len(forms) == 0 {
			return page.Source
		}
		form := forms[len(forms)-1] // The test submits the page's last form, because the first one may be the sign-out button.
		filled := url.Values{"person": {"alice"}, "do": {"approve"}}
		maps.Copy(filled, form.Inputs)
		page = b.mustLoad(b.http.Submit(timeoutContext(b.t), page.Request.URL, form, filled))
	}
	b.t.Fatalf("the sign-in did not finish; the last page is %s:\n%s", page.Request.URL, page.Source)
	return ""
}

func (b browser) mustLoad(page *browsertest.Page, err error) *browsertest.Page {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
	return page
}

// noBrowser returns environment variables that simulate a machine without a display, so that commands do not open a real browser.
func noBrowser() []string { return []string{"DISPLAY=", "WAYLAND_DISPLAY=", "BROWSER="} }

// `sallyport connect` asks a user without a token to sign in. It must not ask again when it restarts, or when the access token expires.
func TestConnectCommandAsksTheUserToSignInOnlyOnce(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	n.addUpstream(s)
	n.enableSignIn()
	dir := filepath.Join(t.TempDir(), "profile")
	env := append(noBrowser(), "SALLYPORT_CACERT="+filepath.Join(n.dir, "ca.pem"), "SALLYPORT_CONFIG_DIR="+dir)

	c := newStdio(t, env, "connect", n.url+"/mcp/u")
	_, address, _ := strings.Cut(c.waitForStderr("sign in at "), "sign in at ")
	greeted := make(chan string, 1)
	go func() {
		defer close(greeted)
		// Like a real MCP client, the test sends a request before the user has signed in. The response must arrive after the sign-in.
		greeted <- c.ask("server/discover", "")
	}()
	another := newStdio(t, env, "connect", n.url+"/mcp/u")
	another.waitForStderr("sign in at ")
	if page := newBrowser(t, n).signIn(address); !strings.Contains(page, "You are signed in") {
		t.Fatalf("page after the sign-in = %s, want \"You are signed in\"", page)
	}
	if got := <-greeted; !strings.Contains(got, "serverInfo") {
		t.Fatalf("server/discover after the sign-in = %s, want serverInfo", got)
	}
	c.runSession("")
	another.runSession("")
	newStdio(t, env, "connect", n.url+"/mcp/u").runSession("")

	before := expireSignIn(t, dir)
	newStdio(t, env, "connect", n.url+"/mcp/u").runSession("")
	if after := expireSignIn(t, dir); after == before {
		t.Error("the expired access token was not refreshed")
	}
}

// expireSignIn marks the access token that is saved in the user's configuration folder as expired, and returns the saved refresh token.
func expireSignIn(t *testing.T, profile string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(profile, "tokens", "sign-in_*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the profile has the sign-in files %v (err %v), want 1", files, err)
	}
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	var kept map[string]any
	if err := json.Unmarshal(text, &kept); err != nil {
		t.Fatal(err)
	}
	kept["expires"] = time.Now()
	if text, err = json.Marshal(kept); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(files[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(kept["refresh"])
}

// remoteNetwork is the transport of a browser on another machine, which cannot reach the command's OAuth callback on localhost. A request
// for the callback gets an error page that contains its URL, for the test to paste into the command.
type remoteNetwork struct{ http.RoundTripper }

func (n remoteNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "http" || r.URL.Path != "/callback" {
		return n.RoundTripper.RoundTrip(r)
	}
	return &http.Response{StatusCode: http.StatusBadGateway, Request: r, Body: io.NopCloser(strings.NewReader(r.URL.String()))}, nil
}

func TestUserCanSignInOverSSHByPastingTheCallbackURL_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	n.addUpstream(newServer(t))
	n.enableSignIn()
	dir := filepath.Join(t.TempDir(), "profile")
	cmd := sallyport(t, "connect", "--save", n.url+"/mcp")
	cmd.Env = append(append(cmd.Env, noBrowser()...), "SALLYPORT_CACERT="+filepath.Join(n.dir, "ca.pem"), "SALLYPORT_CONFIG_DIR="+dir)
	keyboard, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p := launch(t, cmd)
	_, link, _ := strings.Cut(p.waitForStderr("sign in at "), "sign in at ")
	p.waitForStderr("paste its address here")
	fmt.Fprintln(keyboard, link)
	p.waitForStderr("that is the link to open")

	laptop := newBrowser(t, n)
	laptop.http.Transport = remoteNetwork{laptop.http.Transport}
	address := laptop.signIn(link)
	if len(address) >= 1024 {
		t.Errorf("the address has %d bytes, want fewer than the 1024 that a terminal of macOS takes in a line", len(address))
	}
	fmt.Fprintln(keyboard, address)
	if status := p.waitForExit(); status != 0 {
		t.Fatalf("exit status %d, want 0:\n%s", status, p.errOut)
	}
	newStdio(t, []string{"SALLYPORT_CONFIG_DIR=" + dir}, "connect", n.url+"/mcp").runSession("u__")
}

// `sallyport connect --save` lets the user sign in ahead of time, so that an MCP client that starts later needs no sign-in.
func TestSavedSignInIsReusedByLaterCommands_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	n.addUpstream(s)
	n.enableSignIn()
	dir := filepath.Join(t.TempDir(), "profile")
	cmd := sallyport(t, "connect", "--save", n.url+"/mcp")
	cmd.Env = append(append(cmd.Env, noBrowser()...), "SALLYPORT_CACERT="+filepath.Join(n.dir, "ca.pem"), "SALLYPORT_CONFIG_DIR="+dir)
	p := launch(t, cmd)
	_, address, _ := strings.Cut(p.waitForStderr("sign in at "), "sign in at ")
	newBrowser(t, n).signIn(address)
	if status := p.waitForExit(); status != 0 {
		t.Fatalf("exit status %d, want 0:\n%s", status, p.errOut)
	}
	newStdio(t, []string{"SALLYPORT_CONFIG_DIR=" + dir}, "connect", n.url+"/mcp").runSession("u__")

	for want, args := range map[string][]string{"corp#alice": {"whoami"}, "u__echo": {"tools"}, "done": {"call", "u/echo"}} {
		cmd := sallyport(t, args...)
		cmd.Env = append(cmd.Env, "SALLYPORT_CONFIG_DIR="+dir)
		if p := launch(t, cmd); p.waitForExit() != 0 || !strings.Contains(p.out.String(), want) {
			t.Errorf("%v: %s, want success and %q in the output:\n%s%s", args, p.cmd.ProcessState, want, p.out, p.errOut)
		}
	}
}

func TestConnectCommandCanSwitchBetweenASavedAgentTokenAndAUserSignIn_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	token := "SALLYPORT_TOKEN=" + n.addUpstream(newServer(t))
	n.enableSignIn()
	url := n.url + "/mcp"
	env := append(noBrowser(), "SALLYPORT_CACERT="+filepath.Join(n.dir, "ca.pem"), "SALLYPORT_CONFIG_DIR="+filepath.Join(t.TempDir(), "p"))
	start := func(args string, more ...string) *process {
		cmd := sallyport(t, strings.Fields(args)...)
		cmd.Env = append(append(cmd.Env, env...), more...)
		return launch(t, cmd)
	}
	run := func(want int, args string, more ...string) string {
		t.Helper()
		p := start(args, more...)
		if status := p.waitForExit(); status != want {
			t.Fatalf("%s: exit status %d, want %d:\n%s", args, status, want, p.errOut)
		}
		return p.out.String()
	}
	wantUser := func(want bool, when, args string) {
		t.Helper()
		if out := run(0, args); strings.Contains(out, "corp#alice") != want {
			t.Errorf("%s, %s names the user = %t, want %t:\n%s", when, args, !want, want, out)
		}
	}

	run(0, "connect --save "+url, token)
	run(0, "connect --save "+url)
	run(2, "connect --sign-in "+url)
	run(2, "connect --save --sign-in --agent A "+url)
	p := start("connect --save --sign-in " + url)
	_, address, _ := strings.Cut(p.waitForStderr("sign in at "), "sign in at ")
	wantUser(false, "before the sign-in is complete", "whoami")

	newBrowser(t, n).signIn(address)
	if status := p.waitForExit(); status != 0 {
		t.Fatalf("exit status %d, want 0:\n%s", status, p.errOut)
	}
	wantUser(true, "after the sign-in", "whoami")
	run(0, "connect --agent A "+url) // The user's sign-in must not have deleted the agent's saved token, which this command needs.
	run(0, "connect --save "+n.url, token)
	wantUser(true, "with a token for all URLs of the node", "whoami --addr "+url)

	run(0, "connect --save "+url, token)
	wantUser(false, "after saving the token again", "whoami --addr "+url)
}
