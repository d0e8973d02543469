//go:build unix

package importer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// parseOnMachine imports one server entry of a client configuration. It first replaces "ROOT" in the entry with a temporary directory that
// contains a user's home, the configuration file of `sallyport host`, and some programs.
func parseOnMachine(t *testing.T, entry string, edits ...func(*Options)) (result Result, root string) {
	t.Helper()
	root = resolve(t.TempDir())
	for _, name := range []string{
		"home/a.js", "host/host.yaml", "host/a.js", "app/package.json", "app/dist/a.js", "scripts/a.py", "share/a.txt", "bin/tool",
	} {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(root+"/home", root+"/link"); err != nil {
		t.Fatal(err)
	}
	return parseForHost(t, strings.ReplaceAll(entry, "ROOT", root), append(edits, func(o *Options) {
		o.Home, o.Host.File = root+"/home", root+"/host/host.yaml"
	})...), root
}

func TestImportSkipsServersThatMustRunOnTheUsersMachine(t *testing.T) {
	for entry, want := range map[string]string{
		`"command": "C:\\tools\\tracker.bat"`:                                   "only on Windows",
		`"command": "powershell", "args": ["-File", "a.ps1"]`:                   "only on Windows",
		`"command": "cmd", "args": ["/c", "set A=b && npx x"]`:                  "shell of Windows",
		`"command": "node", "args": ["E:\\work\\index.js"]`:                     "argument 1 is a path on Windows",
		`"command": "tool", "env": {"GOOGLE_CREDENTIALS": "C:/a/key.json"}`:     "GOOGLE_CREDENTIALS is a path on Windows",
		`"command": "tool", "env": {"GOOGLE_CREDENTIALS": "/Users/a/key"}`:      "does not exist",
		`"command": "/opt/absent/tool"`:                                         "its program is a path that does not exist",
		`"command": "node", "args": ["ROOT/home/a.js"]`:                         "home directory",
		`"command": "node", "args": ["ROOT/link/a.js"]`:                         "home directory",
		`"command": "tool", "args": ["--db=~/a"]`:                               "home directory",
		`"command": "tool", "args": ["${HOME}/a"]`:                              "home directory",
		`"command": "tool", "args": ["{\"dir\": \"/Users/a/b\"}"]`:              "on the user's machine",
		`"command": "bash", "args": ["-c", "cd /opt/absent; tool"]`:             "does not exist",
		`"command": "node", "args": ["dist/index.js"]`:                          "relative",
		`"command": "./tool"`:                                                   "relative",
		`"command": "tool", "args": ["--root", "docs"]`:                         "relative",
		`"command": "tool", "args": ["sqlite:///a.db"]`:                         "relative",
		`"command": "tool", "cwd": "${workspaceFolder}"`:                        "project",
		`"command": "npm", "args": ["run", "mcp"]`:                              "project",
		`"command": "uvx", "args": ["mcp-server-git"]`:                          "project",
		`"command": "npx", "args": ["@wonderwhy-er/desktop-commander"]`:         "desktop",
		`"command": "tool", "env": {"DISPLAY": ":0"}`:                           "desktop",
		`"command": "tool", "env": {"DB": "postgres://a:canary@localhost/app"}`: "DB names localhost",
		`"command": "tool", "args": ["ROOT"]`:                                   "the host's own files",
		`"command": "tool", "cwd": "ROOT/host"`:                                 "the host's own files",
		`"command": "docker", "args": ["run", "mcp/time"]`:                      "isolation",
	} {
		result, _ := parseOnMachine(t, "{"+entry+"}")
		if got := fmt.Sprint(result.Skipped); len(result.Upstreams) > 0 || !strings.Contains(got, want) || strings.Contains(got, "canary") {
			t.Errorf("%s: got %d upstreams, the reason %s and the problems %v; want only a reason with %q",
				entry, len(result.Upstreams), got, result.Problems, want)
		}
	}
}

func TestImportConvertsStdioCommandsAndGrantsAccessToTheirPaths(t *testing.T) {
	// Each expected value lists the command, the variables, and the readable and writable paths.
	for entry, want := range map[string]string{
		`"command": "npx.cmd", "args": ["-y", "x"]`:                        "[npx -y x] map[] [] []",
		`"command": "cmd", "args": ["/c", "npx -y x"]`:                     "[npx -y x] map[] [] []",
		`"command": "C:\\Program Files\\npx.cmd", "args": ["x"]`:           "[npx x] map[] [] []",
		`"command": "/Users/a/.local/bin/uvx", "args": ["x"]`:              "[uvx x] map[] [] []",
		`"command": "tool", "env": {"PATH": "/Users/a", "TMP": "x"}`:       "[tool] map[] [] []",
		`"command": "tool", "args": ["/tmp", "--endpoint", "/mcp", "a/b"]`: "[tool {tmp} --endpoint /mcp a/b] map[] [] []",
		`"command": "npx", "args": ["server-memory"]`:                      "[npx server-memory] map[MEMORY_FILE_PATH:{home}/memory.jsonl] [] []",
		`"command": "ROOT/bin/tool"`:                                       "[ROOT/bin/tool] map[] [ROOT/bin] []",
		`"command": "python", "args": ["ROOT/scripts/a.py"]`:               "[python ROOT/scripts/a.py] map[] [ROOT/scripts] []",
		`"command": "node", "args": ["ROOT/app/dist/a.js"]`:                "[node ROOT/app/dist/a.js] map[] [ROOT/app] []",
		`"command": "node", "args": ["ROOT/host/a.js"]`:                    "[node ROOT/host/a.js] map[] [ROOT/host/a.js] []",
		`"command": "python", "args": ["a.py"], "cwd": "ROOT/scripts"`:     "[python a.py] map[] [ROOT/scripts] []",
		`"command": "tool", "args": ["--executable-path=ROOT/bin/tool"]`:   "[tool --executable-path=ROOT/bin/tool] map[] [ROOT/bin] []",
		`"command": "tool", "cwd": "ROOT/share"`:                           "[tool] map[] [] [ROOT/share]",
		`"command": "npx", "args": ["server-filesystem", "ROOT/share"]`:    "[npx server-filesystem ROOT/share] map[] [] [ROOT/share]",
		`"command": "tool", "env": {"KEY_FILE": "ROOT/share/a.txt"}`:       "[tool] map[KEY_FILE:ROOT/share/a.txt] [ROOT/share/a.txt] []",
	} {
		result, root := parseOnMachine(t, "{"+entry+"}")
		if len(result.Upstreams) != 1 {
			t.Errorf("%s was left: %v %v", entry, result.Skipped, result.Problems)
			continue
		}
		s := result.Upstreams[0].Program
		if got := strings.ReplaceAll(fmt.Sprint(s.Command, s.Env, s.Read, s.Write), root, "ROOT"); got != want {
			t.Errorf("%s became %s, want %s", entry, got, want)
		}
		if notes := fmt.Sprint(result.Upstreams[0].Notes); strings.Contains(entry, "ROOT") && !strings.Contains(notes, "must exist") {
			t.Errorf("%s got the notes %s, want one about its path", entry, notes)
		}
	}
}

func TestImportForALocalHostAcceptsDockerCommandsUnlessTheyMountLocalDirectories(t *testing.T) {
	for args, want := range map[string]int{
		`"-v", "volume:/data", "image", "/data", "http://localhost:80"`: 1,
		`"-v", "ROOT/home:/data", "image"`:                              0,
		`"--mount", "type=bind,src=/opt/absent,dst=/data", "image"`:     0,
	} {
		result, _ := parseOnMachine(t, `{"command": "docker", "args": ["run", `+args+`]}`, func(o *Options) {
			o.Host = Host{URL: "http://127.0.0.1:8450"}
		})
		if len(result.Upstreams) != want {
			t.Errorf("%s: got %d upstreams (%v), want %d", args, len(result.Upstreams), result.Skipped, want)
		}
	}
}
