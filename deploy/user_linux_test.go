package deploy

import (
	"fmt"
	"net/netip"
	"strings"
)

// user simulates an operator who runs sallyport commands in a separate container.
type user struct {
	*container
	adminURL string
}

// newUser prepares the container `own` for running admin commands. It gives it the CA certificate and an admin token, which it issues in
// the container `voter`.
func newUser(own, voter *container, ca, adminURL string) user {
	own.Env = []string{"HOME=/home", "SALLYPORT_CACERT=/ca.pem"}
	own.write("/ca.pem", ca)
	own.write("/admin.token", voter.mustExec("token", "issue", "--admin", "owner", "--data-dir", dataDir))
	return user{own, adminURL}
}

// admin runs a sallyport command with the admin token. It retries until the command succeeds, because the node that answers may not have
// replicated the latest write yet.
func (u user) admin(args ...string) (out string) {
	u.t.Helper()
	eventually(u.t, "an admin command", func() (err error) {
		out, err = u.exec(append(args, "--addr", u.adminURL, "--token-file", "/admin.token")...)
		return err
	})
	return out
}

func (u user) apply(resources string) {
	u.t.Helper()
	u.write("/resources.yaml", resources)
	u.admin("apply", "-f", "/resources.yaml")
}

func (u user) issueAgentToken() {
	u.t.Helper()
	u.write("/agent.token", u.admin("token", "issue", "--agent", "Tester"))
}

// call waits until a tool call at url succeeds.
func (u user) call(url string) {
	u.t.Helper()
	eventually(u.t, "a call at "+url, func() error {
		out, err := u.exec("call", "greeter/greet", "name=Ada", "--addr", url, "--token-file", "/agent.token")
		if err == nil && !strings.Contains(out, "hello Ada") {
			u.t.Fatalf("the call at %s returned %q, want \"hello Ada\"", url, out)
		}
		return err
	})
}

// callNode calls a tool at one specific node. It uses the gateway's public host name, so the node's certificate must be
// valid for that name.
func (u user) callNode(host string, node netip.Addr) {
	u.t.Helper()
	u.write("/etc/hosts", fmt.Sprintln(node, host))
	defer u.write("/etc/hosts", "")
	u.call("https://" + host + ":8443")
}
