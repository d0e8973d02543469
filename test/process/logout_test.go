package process

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCommandsFallBackToLocalAdminAccessAfterLogout_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	n.enableSignIn()
	n.makeAliceOwner()
	env := append(noBrowser(), "SALLYPORT_CACERT="+filepath.Join(n.dir, "ca.pem"), "SALLYPORT_CONFIG_DIR="+t.TempDir(),
		"SALLYPORT_DATA_DIR="+n.dir)
	wants := func(status int, text string, args ...string) {
		t.Helper()
		p := newStdio(t, env, args...)
		if got := p.waitForExit(); got != status || !strings.Contains(p.out.String()+p.errOut.String(), text) {
			t.Fatalf("%v: exit status %d, want %d and %q in:\n%s%s", args, got, status, text, p.out, p.errOut)
		}
	}
	logIn := func(args ...string) {
		t.Helper()
		p := newStdio(t, env, append([]string{"login"}, args...)...)
		_, page, _ := strings.Cut(p.waitForStderr("or open "), "or open ")
		newBrowser(t, n).signIn(strings.TrimSpace(page))
		p.waitForStdout("signed in as corp#alice")
	}

	logIn(n.url)
	other := newNode(t)
	other.start()
	trusting := env
	env = append(slices.Clone(env), "SALLYPORT_CACERT="+filepath.Join(other.dir, "ca.pem"))
	// With the wrong CA, the logout cannot reach the node. It must fail, and keep the token so that the user can try again.
	wants(1, "certificate", "logout")
	env = trusting
	wants(0, "leader", "node", "list", "--addr", n.url)
	wants(0, "signed out", "logout")
	wants(0, "leader", "node", "list")
	wants(1, "no token is known", "node", "list", "--addr", n.url)

	logIn() // This login needs no URL, because the logout has left the node's address in the user's profile.
	n.mustRun("revoke", "user", "corp#alice")
	wants(1, "sign in again", "node", "list")
	wants(0, "signed out", "logout")
	wants(0, "leader", "node", "list")
}
