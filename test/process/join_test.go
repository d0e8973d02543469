package process

import (
	"encoding/base64"
	"encoding/json"
	"hash/crc32"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// splitJoinToken splits a join token into its id, its secret and its pin, which is the hash of the cluster CA's key.
func splitJoinToken(token string) (id, secret, pin string) {
	list := strings.Split(token, ".")
	return list[0], list[1], list[2]
}

func TestNodesJoinWithATokenAndRejoinAfterARestart_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	a := newNode(t, "--id", "a", "--region", "eu")
	a.start()
	token := a.addUpstream(s)

	status, text, told := a.runCommand("node", "token", "create", "--role", "voter", "--ttl", "5m")
	text = strings.TrimSpace(text)
	id, secret, _ := splitJoinToken(text)
	if status != 0 || strings.ContainsAny(text, " \n") || !strings.Contains(told, "join token "+id+" for one node with the role voter") ||
		strings.Contains(told, secret) {
		t.Fatalf("exit status %d, stdout %q, stderr %q, want the token alone on stdout and its description on stderr", status, text, told)
	}
	// Node b gets two addresses to join through. Nothing listens at the first, so b must go on to the second.
	b := newNode(t, "--id", "b", "--region", "eu")
	b.joins = []string{"--token", text, freeAddr(t), a.clusterAddr()}
	b.start()
	b.copyAdminToken(a)
	var edge struct{ ID, Token string }
	edgeJSON := b.mustRun("node", "token", "create", "--role", "edge", "--region", "us", "-o", "json")
	if err := json.Unmarshal([]byte(edgeJSON), &edge); err != nil {
		t.Fatal(err)
	}
	// The edge node joins through a follower instead of the leader, and reads its join token from stdin instead of the command line.
	e := newNode(t, "--id", "e", "--region", "us")
	e.process = launch(t, withStdin(sallyport(t, joinArgs(e.dir, append(e.args, "--token", "-", b.clusterAddr())...)...), edge.Token+"\n"))
	e.waitUntilServing()
	e.copyAdminToken(a)
	for _, n := range []*node{a, b, e} {
		if log := n.errOut.String(); strings.Contains(log, secret) || strings.Contains(log, strings.Split(edge.Token, ".")[1]) {
			t.Error("the log shows the secret of a join token")
		}
	}

	a.waitForMembers(3, 2)
	a.takeLeadership()
	lines := strings.Split(strings.TrimSpace(a.mustRun("node", "list")), "\n")
	for i, want := range []string{
		`^ID +ROLE +REGION +STATE +HEALTH +INDEX +LAG +STALENESS +VERSION +CERTIFICATE +URL +SERVING$`,
		`^a +voter +eu +leader +alive +\d+ +0 +[\d.]+m?s +test +until 20..-..-.. +https://127\.0\.0\.1:\d+ +yes$`,
		`^b +voter +eu +voter +alive +\d+ +\d+ +[\d.]+m?s +test +until 20..-..-.. +https://\S+ +yes$`,
		`^e +edge +us +non-voter +alive +\d+ +\d+ +[\d.]+m?s +test +until 20..-..-.. +https://\S+ +yes$`,
	} {
		if i >= len(lines) || !regexp.MustCompile(want).MatchString(lines[i]) {
			t.Errorf("line %d of the list is not %s:\n%s", i+1, want, strings.Join(lines, "\n"))
		}
	}
	var list struct{ Items []*wire.Member }
	if err := json.Unmarshal([]byte(e.mustRun("node", "list", "-o", "json")), &list); err != nil || len(list.Items) != 3 ||
		list.Items[1].Applied != 0 || list.Items[2].Applied == 0 {
		t.Errorf("the edge lists %+v (err %v), want 3 nodes and an applied index only for itself", list.Items, err)
	}
	for n, want := range map[*node][]string{
		a: {`^node +a$`, `^region +eu$`, `^role +voter$`, `^state +leader$`, `^ready +true$`},
		b: {
			`^node +b$`, `^role +voter$`, `^state +follower$`, `^leader +a$`, `^log +applied \d+ of \d+, term \d+$`,
			`^staleness +[\d.]+m?s \(limit 10s\)$`,
		},
		e: {`^node +e$`, `^region +us$`, `^role +edge$`, `^state +follower$`, `^ready +true$`},
	} {
		a.takeLeadership()
		text := n.mustRun("node", "status")
		for _, line := range want {
			if !regexp.MustCompile(`(?m)` + line).MatchString(text) {
				t.Errorf("the status has no line %s:\n%s", line, text)
			}
		}
	}
	tokens := b.mustRun("node", "token", "list")
	for _, line := range []string{
		`^ID +ROLE +REGIONS +EXPIRES +USED BY +CREATED BY +USES +PROBLEM$`,
		`^` + id + ` +voter +- +20.* +b +local administration at node a.*$`,
		`^` + edge.ID + ` +edge +us +20.* +e +local administration at node b.*$`,
	} {
		if !regexp.MustCompile(`(?m)`+line).MatchString(tokens) || strings.Contains(tokens, secret) {
			t.Errorf("the list of tokens has no line %s, or a secret:\n%s", line, tokens)
		}
	}
	keys := e.mustRun("keys", "status")
	for _, line := range []string{
		`^KEYRING +KEY +PRIMARY +SINCE +VALUES +HELD BY +ROTATION$`, `^control +\d+ +yes +20\S+ \S+ +\d+ +a,b +-$`,
		`^data/eu +\d+ +yes .* +a,b +-$`,
		`^data/us +\d+ +yes .* +a,b,e +-$`, `^session +\d+ +yes .* +a,b,e +-$`, `^certificate authority: settled`,
	} {
		if !regexp.MustCompile(`(?m)` + line).MatchString(keys) {
			t.Errorf("the status of keys has no line %s:\n%s", line, keys)
		}
	}
	calls := func(n *node) {
		t.Helper()
		status, body, err := exchange(n.newTransport(), n.newRequest(t, token, "tools/call", "echo", "{}"))
		// The call is retried, because a restarted node responds with 503 until it has confirmed that its state is up to date.
		for limit := timeoutContext(t); status == http.StatusServiceUnavailable && limit.Err() == nil; time.Sleep(100 * time.Millisecond) {
			status, body, err = exchange(n.newTransport(), n.newRequest(t, token, "tools/call", "echo", "{}"))
		}
		if err != nil || !strings.Contains(body, `"done"`) {
			t.Errorf("call on %s = %d %s, %v, want \"done\"", n.dir, status, body, err)
		}
	}
	for _, n := range []*node{a, b, e} {
		calls(n)
	}
	takenBack := strings.TrimSpace(a.mustRun("node", "token", "create", "--role", "edge"))
	takenID, _, _ := splitJoinToken(takenBack)
	a.mustRun("node", "token", "delete", takenID)
	if text := a.mustRun("node", "token", "list"); strings.Contains(text, takenID) {
		t.Errorf("a deleted join token is listed:\n%s", text)
	}

	// A node that has joined must be able to restart both with its original `node join` command and with a plain `node start`.
	b.stop()
	b.start()
	calls(b)
	b.kill()
	b.process = launch(t, sallyport(t, testnode.Node{Dir: b.dir}.Args("start", b.args...)...))
	b.waitUntilServing()
	calls(b)
	for _, n := range []*node{e, b, a} {
		n.stop()
	}
}

// withStdin makes the text the command's standard input, and returns the command.
func withStdin(c *exec.Cmd, text string) *exec.Cmd {
	c.Stdin = strings.NewReader(text)
	return c
}

// waitForMembers waits until the node lists the given numbers of cluster members and voters, and all members are alive.
func (n *node) waitForMembers(members, votes int) {
	n.t.Helper()
	admin := n.admin()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(n.t); ; {
		list, err := admin.Members(limit)
		if err != nil {
			n.t.Fatal(err)
		}
		alive, voters := 0, 0
		for _, m := range list {
			if m.Health == "alive" && m.Applied > 0 {
				alive++
			}
			if m.Voter {
				voters++
			}
		}
		if len(list) == members && alive == members && voters == votes {
			return
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			n.t.Fatalf("the node lists %d members, %d of them alive and %d voters; want %d and %d", len(list), alive, voters, members, votes)
		}
	}
}

// withSecret returns a well-formed copy of a join token with another secret.
func withSecret(t testing.TB, token string) string {
	t.Helper()
	id, _, pin := splitJoinToken(token)
	secret := make([]byte, 24)
	tail, err := base64.RawURLEncoding.DecodeString(pin)
	if err != nil {
		t.Fatal(err)
	}
	sum := crc32.NewIEEE()
	for _, part := range [][]byte{[]byte(id), secret, tail[:32]} {
		_, _ = sum.Write(part)
	}
	return id + "." + base64.RawURLEncoding.EncodeToString(secret) + "." + base64.RawURLEncoding.EncodeToString(sum.Sum(tail[:32]))
}

func TestInvalidJoinAttemptsAreRefused_Long(t *testing.T) {
	t.Parallel()
	a := newNode(t, "--id", "a")
	a.start()
	b := a.startMember("b", "voter")
	another := newNode(t)
	another.start()
	at, bAt := a.clusterAddr(), b.clusterAddr()
	create := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(a.mustRun(append([]string{"node", "token", "create", "--role", "edge"}, args...)...))
	}
	expired := create("--ttl", "1s")
	foreign := strings.TrimSpace(another.mustRun("node", "token", "create", "--role", "edge"))
	takenBack := create()
	takenID, _, _ := splitJoinToken(takenBack)
	a.mustRun("node", "token", "delete", takenID)
	good := create()
	mistyped := strings.Replace(good, string(good[0]), map[bool]string{true: "b", false: "a"}[good[0] == 'a'], 1)
	<-time.After(time.Second) // This wait lets the short-lived join token of the case "expired" expire.
	for name, test := range map[string]struct {
		token  string
		args   []string // These arguments are added to those of a valid join.
		at     string   // at is the address through which the node tries to join. If it is empty, the first node's address is used.
		status int
		says   []string
	}{
		"no token":            {"", nil, "", 2, []string{"a join token is needed", "node token create", "--help"}},
		"something else":      {"token", nil, "", 1, []string{"join token", "three"}},
		"mistyped":            {mistyped, nil, "", 1, []string{"join token", "wrong"}},
		"cut":                 {good[:len(good)-3], nil, "", 1, []string{"join token"}},
		"wrong secret":        {withSecret(t, good), nil, "", 1, []string{"the join token is wrong"}},
		"used":                {b.joins[1], nil, "", 1, []string{"been used by another node", "node token create"}},
		"used, at a follower": {b.joins[1], nil, bAt, 1, []string{"been used by another node", "node token create"}},
		"expired":             {expired, nil, "", 1, []string{"expired", "node token create"}},
		"taken back":          {takenBack, nil, "", 1, []string{"expired", "node token create"}},
		"of another cluster":  {foreign, nil, "", 1, []string{at, "pin"}},
		"id that exists":      {good, []string{"--id", "b"}, "", 1, []string{"the id b is taken", "--id"}},
		"another region":      {create("--region", "eu"), []string{"--region", "us"}, "", 1, []string{"for the region eu, not us"}},
		"unreachable": {
			good,
			[]string{"--cluster-advertise", freeAddr(t)},
			"", 1,
			[]string{"cannot be reached at 127.0.0.1:", "a (reach", "b (reach", "--cluster-advertise"},
		},
		"address of another": {
			good, []string{"--cluster-advertise", at}, "", 1, []string{"cannot be reached at " + at, "another node answers there"},
		},
		"advertises what is no": {good, []string{"--cluster-advertise", "nowhere"}, "", 2, []string{`cluster-advertise "nowhere"`}},
		"advertises no name": {
			good, []string{"--cluster-advertise", "nowhere.invalid:7443"}, "", 1, []string{"cannot be reached at nowhere.invalid:7443"},
		},
		"nobody there": {good, nil, freeAddr(t), 1, []string{"no member of the cluster could handle the join request", "127.0.0.1:"}},
		"member without a name": {
			good, nil, "nowhere.invalid:7443", 1,
			[]string{"no member of the cluster could handle the join request", "nowhere.invalid"},
		},
		"member without a port": {good, nil, "127.0.0.1", 1, []string{"127.0.0.1", "port"}},
		"not a cluster listener": {
			good, nil, strings.TrimPrefix(a.url, "https://"), 1,
			[]string{"no member of the cluster could handle the join request"},
		},
		"makes a cluster too": {good, []string{"--bootstrap"}, "", 1, []string{"omit it to join an existing one"}},
		"cluster port taken":  {good, []string{"--cluster-listen", at}, "", 1, []string{at, "--cluster-listen"}},
		"no address":          {good, nil, "-", 2, []string{"the cluster address of a voter", "--help"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "data")
			args := append([]string{"--token", test.token, "--join-timeout", "0"}, test.args...)
			switch test.at {
			case "":
				args = append(args, at)
			case "-":
			default:
				args = append(args, test.at)
			}
			expectRefusal(t, test.status, joinArgs(dir, args...), test.says...)
		})
	}
	// This cleanup runs after all subtests, and checks that the refused joins had no effect. The valid token must still admit a node, even
	// one whose data directory was used in a refused attempt.
	t.Cleanup(func() {
		late := newNode(t, "--id", "late")
		late.joins = []string{"--token", mistyped, at}
		expectRefusal(t, 1, joinArgs(late.dir, late.joins...), "join token")
		late.joins[1] = good
		late.start()
		late.copyAdminToken(a)
		var list struct{ Items []*wire.Member }
		if err := json.Unmarshal([]byte(a.mustRun("node", "list", "-o", "json")), &list); err != nil {
			t.Fatal(err)
		}
		var ids []string
		for _, m := range list.Items {
			ids = append(ids, m.ID)
		}
		if !slices.Equal(ids, []string{"a", "b", "late"}) {
			t.Errorf("members are %q, want a, b and late", ids)
		}
	})
}

func TestNodeReportsAnUnreachableLeader_Long(t *testing.T) {
	t.Parallel()
	listens, advertised := freeAddr(t), freeAddr(t)
	a := newNode(t, "--id", "a", "--cluster-listen", listens, "--cluster-advertise", advertised)
	a.start()
	b := newNode(t, "--id", "b", "--cluster-listen", freeAddr(t))
	b.joins = []string{"--token", strings.TrimSpace(a.mustRun("node", "token", "create", "--role", "edge")), listens}
	b.start()
	// Restart node b without its join arguments, which contain the leader's real address. It then knows only the wrong
	// address that the leader advertises.
	b.stop()
	b.process = launch(t, sallyport(t, testnode.Node{Dir: b.dir}.Args("start", b.args...)...))
	b.waitUntilServing()
	if line := b.waitForStderr("serves no calls until its state is proved fresh"); !strings.Contains(line, "reach a at "+advertised) {
		t.Errorf("the log does not name the unreachable leader: %s", line)
	}
	b.copyAdminToken(a)
	if status, out, _ := b.runCommand("node", "status"); status != 1 || !strings.Contains(out, "reach a at "+advertised) {
		t.Errorf("exit status %d, want 1 and the unreachable leader's address:\n%s", status, out)
	}
}

// During a rolling replacement, the next node is stopped as soon as the new one reports that it is ready. So a new voter must not report
// that before it can vote, or the cluster could lose its quorum.
func TestJoiningVoterSignalsReadinessOnlyAfterPromotion_Long(t *testing.T) {
	t.Parallel()
	a := newNode(t, "--id", "a")
	a.start()
	mayGoOn := func(n *node) {
		t.Helper()
		r, err := http.NewRequestWithContext(timeoutContext(t), http.MethodGet, n.url+"/readyz?vote", nil)
		if err != nil {
			t.Fatal(err)
		}
		if status, body, err := exchange(n.newTransport(), r); err != nil || status != http.StatusOK {
			t.Errorf("%s returned %d %s (err %v), want 200", r.URL, status, body, err)
		}
	}
	mayGoOn(a)
	join := func(id, role string, more ...string) (n *node, told func() string) {
		token := strings.TrimSpace(a.mustRun("node", "token", "create", "--role", role))
		n = newNode(t, append([]string{"--id", id}, more...)...)
		manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = manager.Close() })
		c := sallyport(t, joinArgs(n.dir, append(n.args, "--token", token, a.clusterAddr())...)...)
		c.Env = append(c.Env, "NOTIFY_SOCKET="+manager.LocalAddr().String())
		n.process = launch(t, c)
		n.waitUntilServing()
		return n, func() string {
			_ = manager.SetReadDeadline(time.Now().Add(10 * time.Second))
			message := make([]byte, 64)
			size, err := manager.Read(message)
			if err != nil {
				t.Error(err)
			}
			return string(message[:size])
		}
	}

	b, toldB := join("b", "voter")
	b.waitForStderr("has no vote yet")
	if toldB() != "READY=1" {
		t.Error("the node did not send READY=1 to the service manager")
	}
	b.waitForStderr("the node has its vote")
	c, toldC := join("c", "voter", "--wait")
	mayGoOn(c)
	e, _ := join("e", "edge", "--wait")
	mayGoOn(e) // An edge node never votes, so it must report that it is ready without being promoted.
	if toldC() != "READY=1" {
		t.Error("the node did not send READY=1 to the service manager")
	}
	if text := c.errOut.String(); strings.Contains(text, "has no vote yet") {
		t.Errorf("the node signalled readiness before its promotion:\n%s", text)
	}
}
