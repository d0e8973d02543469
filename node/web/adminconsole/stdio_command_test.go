package adminconsole

import (
	"fmt"
	"strings"
	"testing"
)

func TestStdioCommandsAreConvertedToClientConfigurationEntries(t *testing.T) {
	for line, want := range map[string]string{
		"npx -y @modelcontextprotocol/server-memory@1.2": `memory {"npx" ["-y" "@modelcontextprotocol/server-memory@1.2"] map[]}`,
		"$ npx @playwright/mcp@latest":                   `playwright {"npx" ["@playwright/mcp@latest"] map[]}`,
		`KEY=secret uvx mcp-server-git \  -r "a b" ''`:   `git {"uvx" ["mcp-server-git" "-r" "a b" ""] map["KEY":"YOUR_VALUE"]}`,
		"docker run -e KEY=<key> mcp/time:1":             `time {"docker" ["run" "-e" "KEY" "mcp/time:1"] map["KEY":"YOUR_VALUE"]}`,
		`python3.12 notes.py '$(a);' it\'s "\d\""`:       `notes {"python3.12" ["notes.py" "$(a);" "it's" "\\d\""] map[]}`,
		"./server":      `server {"./server" [] map[]}`,
		"npx a && b":    "its & needs a shell",
		`npx a "$HOME"`: "its $ needs a shell",
		"npx a ~/notes": "its ~ needs a shell",
		"npx a b=$HOME": "its $ needs a shell",
		"KEY=$KEY ./a":  `a {"./a" [] map["KEY":"YOUR_VALUE"]}`,
		"npx 'a":        "it ends inside quotes",
		"KEY=secret":    "it names no program",
	} {
		c, err := parseCommand(line)
		got := fmt.Sprintf("%s %q", c.serverName(), c)
		if err != nil {
			got = err.Error()
		}
		if !isCommand(line) || !strings.HasPrefix(got, want) {
			t.Errorf("%s became %s (is a command: %t), want %s", line, got, isCommand(line), want)
		}
	}
}

func TestMistypedServerURLIsNotTakenForAStdioCommand(t *testing.T) {
	for _, text := range []string{"", "crm", "https://a.example/my server", "a.example/mcp?k=v", "localhost:80/a b", "//a.example"} {
		if isCommand(text) {
			t.Errorf("%q is taken for a command", text)
		}
	}
}
