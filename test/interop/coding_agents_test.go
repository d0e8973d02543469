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

// forAgents is a configuration template that is filled in with the public URL, and issuer and client secret of an identity provider. The
// nodes of tests cannot reach the sites where agents publish their metadata.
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

// codingAgent is an agent for a terminal that people use.
type codingAgent struct {
	client  string // This is the agent's name for `sallyport connect --print`.
	program string
	env     []string
	// file is a file that the agent needs in the user's home directory, and config is its content.
	file, config string
	// login is the command that signs the user in, if the printed settings do not already do so.
	login string
	// dialogue is the user's input before the agent shows a URL, and bye is any input afterwards.
	dialogue []exchange
	bye      exchange
	// list is a command that shows the server's status, or that answers the prompt in the field asked. Its output contains connected if the
	// server has accepted the agent.
	list, asked, connected string
}

// exchange is the input that a user types after a program has shown a text.
type exchange struct{ shown, typed string }

var codingAgents = map[string]codingAgent{
	"Claude Code": {
		client: "claude", program: "@anthropic-ai/claude-code-linux-x64/claude",
		env:  []string{"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1", "DISABLE_AUTOUPDATER=1"},
		list: "claude mcp list", connected: "Connected",
	},
	// Codex's list command shows only what its configuration files contain.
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
	// Gemini CLI signs in only at its interactive prompt, and has no API key for a model here. It drops input until it
	// has loaded its commands.
	"Gemini CLI": {
		client: "gemini", program: ".bin/gemini", env: []string{
			"GEMINI_API_KEY=none", "GOOGLE_GEMINI_BASE_URL=http://127.0.0.1:1", "GEMINI_CLI_TRUST_WORKSPACE=true", "TERM=xterm-256color",
		},
		file:   ".gemini/settings.json",
		config: `{"security": {"auth": {"selectedType": "gemini-api-key"}}, "general": {"enableAutoUpdate": false}}`,
		login:  "gemini", dialogue: []exchange{
			// Enter can accept a suggestion that has just left the screen. Typing the whole command at once produces only the right suggestion.
			{"Type your message", "/mcp auth everything"},
			{"meverything", "\r"}, // The "m" closes a colour code before the suggestion, which shows that the commands are loaded.
			{"Do you want to continue", "\r"},
		},
		bye:  exchange{"Successfully authenticated", "\x04\x04"},
		list: "gemini mcp list", connected: "Connected",
	},
}

// lifetime is the lifetime of access tokens that forAgents configures.
const lifetime = time.Minute

var authorizeURL = regexp.MustCompile(`https://127\.0\.0\.1:\d+/oauth/authorize\?[^\s[:cntrl:]]+`)

// The agents know only the gateway's URL.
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

// useCodingAgents has a user sign in with each coding agent, and returns a function that uses them again.
func useCodingAgents(t *testing.T, gateway *node, p *person) (again func()) {
	t.Helper()
	installed := map[string]*installedAgent{}
	for name, agent := range codingAgents {
		installed[name] = agent.install(t, gateway)
		t.Run(name, func(t *testing.T) {
			installed[name].signIn(t, p)
			installed[name].finds(t)
		})
	}
	t.Run("mcp-remote", func(t *testing.T) { useRemote(t, gateway, p) })
	return func() {
		for name, agent := range installed {
			t.Run(name+" later", func(t *testing.T) { agent.finds(t) })
		}
	}
}

// useRemote tests mcp-remote, which the printed settings use for clients that do not trust the gateway's certificate.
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

// installedAgent is a coding agent in a user's home directory.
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

// exported returns the printed lines that belong in a shell's profile.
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
	defer keyboard.Close() // The input stays open until the end, because the programs quit at EOF.
	// Claude Code signs in only at a terminal, which must be wide enough not to wrap the URL.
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
