//go:build interop && linux

package interop

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// sharedHostClientConfig is an MCP client's configuration with three stdio servers, for `sallyport host` to run. The filesystem server is
// also given the root directory, so that only the host's sandbox keeps it from other users' files.
const sharedHostClientConfig = `{"mcpServers": {
  "browser": {"command": "npx", "args": ["-y", "@playwright/mcp@0.0.86", "--headless", "--no-sandbox", "--executable-path", %q]},
  "memory": {"command": "npx", "args": ["-y", "@modelcontextprotocol/server-memory@2026.8.31"]},
  "files": {"command": "npx", "args": ["-y", "@modelcontextprotocol/server-filesystem@2026.8.31", "{work}", "{work}%s"]}
}}`

const sharedHostResources = `
{apiVersion: sallyport/v1, kind: IdentityProvider, metadata: {name: corp}, spec: {issuer: %q, clientID: sallyport, clientSecret: %q}}
---
{apiVersion: sallyport/v1, kind: Agent, metadata: {name: Desk}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: all}, spec: {cedar: 'permit (principal, action, resource);'}}
`

// startSignInSite starts a web site that sets a user cookie at /?as=NAME. Each page's title shows the cookies that the browser sent.
func startSignInSite(t *testing.T) string {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := r.FormValue("as"); name != "" {
			http.SetCookie(w, &http.Cookie{Name: "user", Value: name, MaxAge: 3600})
		}
		fmt.Fprintf(w, "<!doctype html><title>cookie [%s]</title>", r.Header.Get("Cookie"))
	}))
	t.Cleanup(site.Close)
	return site.URL
}

func TestStdioHostIsolatesTwoUsers(t *testing.T) {
	t.Parallel()
	chromium, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium"))
	if err != nil {
		t.Skipf("%v: install Chromium, or set CHROMIUM to the path of it or of Chrome", err)
	}
	n := launchNode(t, "start", "--bootstrap")
	site := startSignInSite(t)
	hostFile := filepath.Join(t.TempDir(), "host.yaml")
	n.readAdmin(t)
	config := writeTemp(t, "mcp.json", fmt.Sprintf(sharedHostClientConfig, chromium, strings.Repeat("/..", 16)))
	n.sallyport(t, "import", config, "--host", "http://"+testnode.FreeAddr(), "--host-file", hostFile)
	// t.TempDir is not used, because its path is too long for the Unix sockets that Chromium creates below this directory.
	state, err := os.MkdirTemp("", "host")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(state) })
	// `sallyport host` gets the real home directory, because npx needs the registry setting in ~/.npmrc to install the servers.
	env := []string{"HOME=" + os.Getenv("HOME"), "STATE_DIRECTORY=" + state}
	host := startHost(t, n, hostFile, env...)

	corp, err := idp.Start(context.WithoutCancel(t.Context()), idp.Config{Clients: []idp.Client{{ID: "sallyport"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(corp.Close)
	n.apply(t, fmt.Sprintf(sharedHostResources, corp.Issuer(), corp.ClientSecret("sallyport").ExposeString()))
	tokens := map[string]string{}
	type arguments = map[string]any
	call := func(user, server, tool string, args arguments, want string) string {
		t.Helper()
		got, err := n.askWith(t.Context(), modern, server, tokens[user], tool, args)
		// The call is retried while npx installs the server. The loop is finite, because `sallyport host` has a timeout for installations.
		for strings.Contains(fmt.Sprint(got, err), "is still being installed") {
			time.Sleep(time.Second)
			got, err = n.askWith(t.Context(), modern, server, tokens[user], tool, args)
		}
		if got = fmt.Sprint(got, " ", err); !strings.Contains(got, want) || (want == "" && err != nil) {
			t.Fatalf("%s/%s with %v returned to %s: %s; want %q", server, tool, args, user, got, want)
		}
		return got
	}
	for _, user := range []string{"ada", "bob"} {
		tokens[user] = strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Desk", "--user", "corp#"+user))
		note := arguments{"name": "note-of-" + user, "entityType": "note", "observations": []string{}}
		call(user, "memory", "create_entities", arguments{"entities": []arguments{note}}, "")
		call(user, "files", "write_file", arguments{"path": "note.txt", "content": "note-of-" + user}, "")
		call(user, "browser", "browser_navigate", arguments{"url": site + "/?as=" + user}, "cookie []")
		// Closing the browser makes Chromium save its cookies to disk, where they must survive the host's restart.
		call(user, "browser", "browser_close", arguments{}, "")
	}

	host.end(t, syscall.SIGTERM)
	startHost(t, n, hostFile, env...)
	for user, other := range map[string]string{"ada": "bob", "bob": "ada"} {
		// Each server's process has ended with the host, and its first call says so.
		call(user, "browser", "browser_navigate", arguments{"url": site}, lossReport)
		call(user, "memory", "read_graph", arguments{}, lossReport)
		call(user, "files", "read_text_file", arguments{"path": "note.txt"}, lossReport)

		call(user, "browser", "browser_navigate", arguments{"url": site}, "cookie [user="+user+"]")
		if got := call(user, "memory", "read_graph", arguments{}, "note-of-"+user); strings.Contains(got, other) {
			t.Errorf("the memory of %s has a note of %s: %s", user, other, got)
		}
		call(user, "files", "read_text_file", arguments{"path": "note.txt"}, "note-of-"+user)
		call(user, "files", "read_text_file", arguments{"path": "/etc/passwd"}, "root")
		private := findPrivateFiles(t, state, other)
		if len(private) != 4 {
			t.Fatalf("found the files %q, want two notes of %s and the cookies of both users", private, other)
		}
		for _, file := range append(private, hostFile) {
			call(user, "files", "read_text_file", arguments{"path": file}, "EACCES")
		}
	}
}

// findPrivateFiles returns the files below dir that contain the given user's test note, and the Chromium cookie files of all users.
func findPrivateFiles(t *testing.T, dir, user string) (files []string) {
	t.Helper()
	// Errors are ignored, because the browsers are running and remove files. The caller checks the number of results.
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		switch filepath.Base(path) {
		case "Cookies":
			files = append(files, path)
		case "note.txt", "memory.jsonl":
			if text, _ := os.ReadFile(path); strings.Contains(string(text), "note-of-"+user) {
				files = append(files, path)
			}
		}
		return nil
	})
	return files
}
