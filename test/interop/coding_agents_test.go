//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// forAgents is the YAML template for tests with coding agents. Its arguments are the gateway's public URL, and the identity provider's
// issuer URL and client secret. Client metadata documents are turned off, because the nodes would have to fetch them from the internet.
const forAgents = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, registration: true, clientDocuments: false, accessTokenLifetime: 1m}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: people}
spec: {cedar: "permit (principal is User, action, resource);"}
`

// codingAgent describes how to set up and drive a coding agent that runs in a terminal, such as Claude Code or Codex.
type codingAgent struct {
	client  string // This is the agent's name for `sallyport connect --print`.
	program string
	env     []string
	// file is a file that the agent needs in the user's home directory, and config is its content.
	file, config string
	// login is the command that signs the user in. It is empty if the setup commands from `sallyport connect --print` already do that.
	login string
	// dialogue is what the user types to make the agent show its sign-in URL. bye is what the user types to quit after signing in.
	dialogue []exchange
	bye      exchange
	// These fields check the agent's connection. The test runs the shell command in "list", writes "asked" to its standard input, and expects
	// the text in "connected" in its output.
	list, asked, connected string
	// refreshMargin is how long before a token's expiry the agent treats it as expired. The test lengthens the agent's tokens by that much.
	refreshMargin time.Duration
}

// exchange is one step of a terminal dialogue: the text that the test waits for, and the keys that it then types.
type exchange struct{ shown, typed string }

var codingAgents = map[string]codingAgent{
	"Claude Code": {
		client: "claude", program: "@anthropic-ai/claude-code-linux-x64/claude",
		env:  []string{"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1", "DISABLE_AUTOUPDATER=1"},
		list: "claude mcp list", connected: "Connected",
	},
	// `codex mcp list` only prints the configuration and does not connect, so the test asks `codex app-server` for the server's status.
	"Codex": {
		client: "codex", program: ".bin/codex", list: "codex app-server", asked: `
{"id": 1, "method": "initialize", "params": {"clientInfo": {"name": "interop", "version": "1"}}}
{"method": "initialized"}
{"id": 2, "method": "mcpServerStatus/list", "params": {}}
`, connected: simpleTool,
	},
	"opencode": {
		client: "opencode", program: "opencode-linux-x64/bin/opencode",
		env:  []string{"OPENCODE_DISABLE_AUTOUPDATE=1", "OPENCODE_DISABLE_MODELS_FETCH=1"},
		list: "opencode mcp list", connected: "connected",
	},
	// Gemini CLI can sign in to an MCP server only at its interactive prompt, so the test types there. The model's API key is a dummy. The
	// prompt drops input until the slash commands have been loaded.
	"Gemini CLI": {
		client: "gemini", program: ".bin/gemini", env: []string{
			"GEMINI_API_KEY=none", "GOOGLE_GEMINI_BASE_URL=http://127.0.0.1:1", "GEMINI_CLI_TRUST_WORKSPACE=true", "TERM=xterm-256color",
		},
		file:   ".gemini/settings.json",
		config: `{"security": {"auth": {"selectedType": "gemini-api-key"}}, "general": {"enableAutoUpdate": false}}`,
		login:  "gemini", dialogue: []exchange{
			// The whole command is typed at once. If it were typed in parts, Enter could accept an outdated autocomplete suggestion.
			{"Type your message", "/mcp auth everything"},
			// The test presses Enter once Gemini CLI suggests the server "everything", which shows that its commands are loaded. The leading "m" is
			// the end of the suggestion's ANSI colour code.
			{"meverything", "\r"},
			{"Do you want to continue", "\r"},
		},
		bye:  exchange{"Successfully authenticated", "\x04\x04"},
		list: "gemini mcp list", connected: "Connected",
		// With shorter tokens, Gemini CLI refreshes before every request. It rewrites its token file in place each time, so the file stays
		// empty if it exits in the middle of a refresh.
		refreshMargin: 5 * time.Minute,
	},
}

// lifetime must equal the accessTokenLifetime in the YAML template forAgents.
const lifetime = time.Minute

var authorizeURL = regexp.MustCompile(`https://127\.0\.0\.1:\d+/oauth/authorize\?[^\s[:cntrl:]]+`)

var grantedRefreshes = regexp.MustCompile(`(?m)^sallyport_token_requests_total\{grant_type="refresh_token",[^}]*result="ok"[^}]*\} (\d+)$`)

// The coding agents are given the gateway's URL but no token, so each must discover the OAuth endpoints and sign its user in.
func TestCodingAgentsSignInByURL(t *testing.T) {
	home := startNode(t, everythingServer(t, modern))
	idp := startEmbedded(t, home, "alice")
	home.apply(t, fmt.Sprintf(forAgents, home.url, idp.Issuer(), idp.ClientSecret("sallyport").ExposeString()))
	comeBack := useCodingAgents(t, home, newPerson(t, home, "corp", "alice"))
	tokensExpired := time.After(lifetime)

	t.Run("behind a proxy", func(t *testing.T) {
		company := startCompany(t)
		gateway := startNode(t, everythingServer(t, modern))
		alice := company.employs(t, gateway, "alice")
		gateway.apply(t, fmt.Sprintf(forAgents, gateway.url, company.issuer, oddSecret))
		useCodingAgents(t, gateway, alice)
	})

	<-tokensExpired // After this wait, every installed agent has to refresh its token.
	comeBack()
}

// useCodingAgents has a user sign in with each coding agent, and returns a function that checks that they refresh their tokens.
func useCodingAgents(t *testing.T, gateway *node, p *person) (again func()) {
	t.Helper()
	installed := map[string]*installedAgent{}
	for name, agent := range codingAgents {
		installed[name] = agent.install(t, gateway)
		t.Run(name, func(t *testing.T) {
			agent.lengthenTokens(t, gateway)
			installed[name].signIn(t, p)
			installed[name].finds(t)
		})
	}
	t.Run("mcp-remote", func(t *testing.T) { useRemote(t, gateway, p) })
	return func() {
		for name, agent := range installed {
			t.Run(name+" later", func(t *testing.T) {
				agent.lengthenTokens(t, gateway)
				before := gateway.sumMetric(t, grantedRefreshes)
				agent.finds(t)
				if gateway.sumMetric(t, grantedRefreshes) == before {
					t.Error("the agent did not refresh its token")
				}
			})
		}
	}
}

// lengthenTokens adds the agent's refresh margin to the lifetime of the tokens that the gateway issues until the test ends.
func (a codingAgent) lengthenTokens(t *testing.T, gateway *node) {
	t.Helper()
	if a.refreshMargin == 0 {
		return
	}
	setLifetime := func(d time.Duration) { gateway.sallyport(t, "set", "cluster", "accessTokenLifetime="+d.String()) }
	setLifetime(lifetime + a.refreshMargin)
	t.Cleanup(func() { setLifetime(lifetime) })
}

// useRemote signs in and calls tools through mcp-remote. `sallyport connect --print` suggests that stdio bridge for clients that do not
// trust the gateway's certificate.
func useRemote(t *testing.T, gateway *node, p *person) {
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	remote := gateway.cursorServer(ctx, t)
	remote.Env = append(remote.Env, "BROWSER=true")
	printed := &testnode.Output{}
	remote.Stderr = printed
	go func() {
		for ctx.Err() == nil {
			if address := authorizeURL.FindString(printed.String()); address != "" {
				if err := p.send(ctx, address); err != nil {
					t.Error(err)
				}
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
	useStdio(ctx, t, remote)
	if t.Failed() {
		t.Logf("mcp-remote printed:\n%s", tail(printed.String(), 40))
	}
}

// installedAgent is a coding agent that has been installed in a temporary home directory.
type installedAgent struct {
	codingAgent
	env     []string
	printed string // printed holds the settings from `sallyport connect --print`.
}

// install sets the agent up for the gateway. It passes flags on to `sallyport connect --print`.
func (a codingAgent) install(t *testing.T, gateway *node, flags ...string) *installedAgent {
	t.Helper()
	home := t.TempDir()
	programs := filepath.Join(home, "bin")
	if err := os.Mkdir(programs, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(nodeModules(t, a.program), filepath.Join(programs, filepath.Base(a.program))); err != nil {
		t.Fatal(err)
	}
	if a.file != "" {
		config := filepath.Join(home, a.file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(config), 0o700), os.WriteFile(config, []byte(a.config), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	env := []string{
		"HOME=" + home, "XDG_CONFIG_HOME=" + filepath.Join(home, ".config"), "BROWSER=true",
		"PATH=" + strings.Join([]string{programs, nodeModules(t, ".bin"), os.Getenv("PATH")}, string(os.PathListSeparator)),
	}
	return &installedAgent{a, append(env, a.env...), gateway.settings(t, a.client, flags...)}
}

// exported returns the `export` lines from the output of `sallyport connect --print`, which a user would add to their shell profile.
func (a *installedAgent) exported() (lines string) {
	for line := range strings.Lines(a.printed) {
		if strings.HasPrefix(line, "export ") {
			lines += line
		}
	}
	return lines
}

func (a *installedAgent) signIn(t *testing.T, p *person) {
	t.Helper()
	keys, keyboard, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer keyboard.Close() // The coding agent's standard input stays open during the whole sign-in, because the agent would quit at EOF.
	// Claude Code signs in only at a terminal, so script(1) provides one. It has 2000 columns, so that the sign-in URL is not wrapped.
	login := typed(t, keys, a.env, "script", "-qec", "stty cols 2000\n"+a.printed+a.login, "/dev/null")
	keys.Close()
	login.wanted = true
	talk := func(step exchange) {
		login.await(t, "the agent to show "+step.shown, func() error {
			if !strings.Contains(login.printed.String(), step.shown) {
				return errors.New("it does not")
			}
			return nil
		})
		if _, err := io.WriteString(keyboard, step.typed); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range a.dialogue {
		talk(step)
	}
	var address string
	login.await(t, "the agent to ask for a browser", func() error {
		if address = authorizeURL.FindString(login.printed.String()); address == "" {
			return errors.New("it does not")
		}
		return nil
	})
	if err := p.send(t.Context(), address); err != nil {
		t.Fatal(err)
	}
	if a.bye != (exchange{}) {
		talk(a.bye)
	}
	if err := login.outcome(t.Context(), t); err != nil {
		t.Errorf("signing in ended with %v", err)
	}
}

// finds checks that the agent can connect to the server.
func (a *installedAgent) finds(t *testing.T) {
	t.Helper()
	keys, keyboard, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer keyboard.Close()
	list := typed(t, keys, a.env, "sh", "-c", a.exported()+a.list)
	keys.Close()
	list.wanted = true
	if a.asked != "" {
		if _, err := io.WriteString(keyboard, a.asked); err != nil {
			t.Fatal(err)
		}
		list.await(t, "an answer", func() error {
			if !strings.Contains(list.printed.String(), `"id":2`) {
				return errors.New("there is none")
			}
			return nil
		})
	}
	keyboard.Close()
	if err := list.outcome(t.Context(), t); err != nil || !strings.Contains(list.printed.String(), a.connected) {
		t.Errorf("%s failed or does not list the gateway as connected: %v", a.list, err)
	}
}
