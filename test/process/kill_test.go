package process

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

const (
	// killTime limits how long a test keeps killing and restarting its node. Even on a slow machine, it does so at least killRounds times.
	killTime   = 15 * time.Second
	killRounds = 3
	kills      = 20
)

// rounds yields round numbers for a test that kills its node repeatedly.
func rounds(yield func(int) bool) {
	for i, began := 0, time.Now(); i < kills && (i < killRounds || time.Since(began) < killTime); i++ {
		if !yield(i) {
			return
		}
	}
}

// ledger records the writes that the node has acknowledged to one test client. All of them must survive when the node is killed.
type ledger struct {
	resources map[string]string   // resources maps kind/name to the content of the last acknowledged write.
	unknown   map[string][]string // unknown maps kind/name to later, unacknowledged writes, any of which may have taken effect.
	live      map[string]string   // live maps the id of each valid token to its text.
	revoked   map[string]string
	changes   map[string]int // changes counts the acknowledged changes to each resource or token, for comparison with the audit log.
}

// writer is a test client that keeps changing resources until the node is killed. Concurrent writers use different resource names.
type writer struct {
	id     int
	seq    int
	ledger ledger
}

func newWriter(id int) *writer {
	return &writer{id: id, ledger: ledger{
		resources: map[string]string{}, unknown: map[string][]string{}, live: map[string]string{}, revoked: map[string]string{},
		changes: map[string]int{},
	}}
}

// write keeps changing resources and tokens until a request fails, and returns that error. Only the kill of the node may cause one.
func (w *writer) write(t testing.TB, admin *client.Client) error {
	for {
		w.seq++
		var err error
		switch w.seq % 5 {
		case 0:
			err = w.put(t, admin, agent(fmt.Sprintf("A%d", w.id), fmt.Sprintf("r%d", w.seq)))
		case 1:
			err = w.put(t, admin, agent(fmt.Sprintf("A%d-%d", w.id, w.seq), "r"))
		case 2:
			err = w.put(
				t, admin, policy(fmt.Sprintf("p%d-%d", w.id, w.seq%50), fmt.Sprintf(`permit (principal == Agent::"a%d", action, resource);`, w.seq)),
			)
		case 3:
			err = w.put(t, admin, upstream(fmt.Sprintf("u%d-%d", w.id, w.seq%50), fmt.Sprintf("http://127.0.0.1:9/%d", w.seq)))
		case 4:
			err = w.token(t, admin)
		}
		if err != nil {
			return err
		}
	}
}

func (w *writer) put(t testing.TB, admin *client.Client, r manifest.Resource) error {
	key, value := subject(r), spec(r)
	w.ledger.unknown[key] = append(w.ledger.unknown[key], value)
	if _, err := admin.Put(timeoutContext(t), r, client.PutOptions{}); err != nil {
		return err
	}
	delete(w.ledger.unknown, key)
	w.ledger.resources[key] = value
	w.ledger.changes[key]++
	return nil
}

// token issues a token, and revokes every second token that it issues.
func (w *writer) token(t testing.TB, admin *client.Client) error {
	name := fmt.Sprintf("A%d", w.id)
	if w.ledger.resources["agent/"+name] == "" {
		return nil
	}
	issued, err := admin.IssueToken(timeoutContext(t), wire.TokenRequest{Agent: name})
	if err != nil {
		return err
	}
	w.ledger.live[issued.ID] = issued.Text
	w.ledger.changes["token/"+issued.ID]++
	if w.seq%2 == 0 {
		return nil
	}
	// If the node is killed during the revocation, the token may end up valid or revoked. So the test expects neither
	// until it has the response.
	delete(w.ledger.live, issued.ID)
	if _, err := admin.Revoke(timeoutContext(t), wire.RevocationRequest{Kind: "token", ID: issued.ID}); err != nil {
		return err
	}
	w.ledger.revoked[issued.ID] = issued.Text
	w.ledger.changes["token/"+issued.ID]++
	return nil
}

func subject(r manifest.Resource) string {
	return strings.ToLower(string(r.Head().Kind)) + "/" + r.Head().Metadata.Name
}

// spec returns the field of a resource that the test changes with each write, which shows which write the node has kept.
func spec(r manifest.Resource) string {
	switch r := r.(type) {
	case *manifest.Agent:
		return strings.Join(r.Spec.Roles, " ")
	case *manifest.Policy:
		return r.Spec.Cedar
	case *manifest.Upstream:
		return r.Spec.URL
	}
	return ""
}

// verify checks that the node has every acknowledged write, and nothing that was never written.
func verify(t testing.TB, n *node, ledgers []ledger) {
	t.Helper()
	admin, found := n.admin(), map[string]string{}
	for _, k := range manifest.Kinds() {
		list, err := admin.List(timeoutContext(t), k)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			found[subject(r)] = spec(r)
		}
	}
	tokens, err := admin.Tokens(timeoutContext(t), client.TokenQuery{})
	if err != nil {
		t.Fatal(err)
	}
	states := map[string]wire.TokenState{}
	for _, token := range tokens {
		states[token.ID] = token.State
	}
	recorded := adminChanges(t, n)
	for _, l := range ledgers {
		for key, value := range l.resources {
			if found[key] != value && !slices.Contains(l.unknown[key], found[key]) {
				t.Errorf("%s = %q after the restart, want the acknowledged %q", key, found[key], value)
			}
		}
		for id := range l.live {
			if states[id] != wire.TokenActive {
				t.Errorf("token %s is %q after the restart, it was issued and never revoked", id, states[id])
			}
		}
		for id := range l.revoked {
			if states[id] != wire.TokenRevoked {
				t.Errorf("token %s is %q after the restart, its revocation was acknowledged", id, states[id])
			}
		}
		for key, changes := range l.changes {
			if recorded[key] < changes {
				t.Errorf("the audit log has %d records of changes to %s, want at least the %d acknowledged", recorded[key], key, changes)
			}
		}
		probeTokens(t, n, l.live, http.StatusNotFound)
		probeTokens(t, n, l.revoked, http.StatusUnauthorized)
	}
}

// probeTokens uses up to three of the tokens to call an upstream that does not exist, and checks the HTTP status. The status shows whether
// a token is valid, because the node authenticates the caller before it looks for the upstream.
func probeTokens(t testing.TB, n *node, tokens map[string]string, want int) {
	t.Helper()
	rt := n.newTransport()
	const some = 3
	left := some
	for id, text := range tokens {
		r, err := http.NewRequestWithContext(
			timeoutContext(t), http.MethodPost, n.url+"/mcp/nowhere", strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"ping"}`),
		)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Authorization": {"Bearer " + text}, "Content-Type": {"application/json"}, "Accept": {
			"application/json, text/event-stream",
		}}
		resp, err := rt.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		if err := resp.Body.Close(); err != nil {
			t.Error(err)
		}
		if (want == http.StatusUnauthorized) != (resp.StatusCode == http.StatusUnauthorized) {
			t.Errorf("a call with token %s is answered with %d, want %d", id, resp.StatusCode, want)
		}
		if left--; left == 0 {
			return
		}
	}
}

// record holds the fields of an audit record that these tests read.
type record struct {
	ID, Kind, Node, Agent, Upstream, Decision, Status, Subject, Change, Item string
	ArgumentsSHA256                                                          string `json:"argumentsSHA256"`
}

// readAuditRecords returns the complete records in the node's audit files. A killed node may have left an incomplete last line.
func readAuditRecords(t testing.TB, n *node) (whole []record) {
	t.Helper()
	text, err := testnode.ReadAuditLog(n.dir)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(text) {
		var r record
		if json.Unmarshal(line, &r) == nil && r.ID != "" {
			whole = append(whole, r)
		}
	}
	return whole
}

func adminChanges(t testing.TB, n *node) map[string]int {
	t.Helper()
	changes := map[string]int{}
	for _, r := range readAuditRecords(t, n) {
		if r.Kind == "admin" && r.Status == "" {
			changes[r.Subject]++
		}
	}
	return changes
}

func TestKilledNodeKeepsAcknowledgedWrites_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	const parallel = 6
	var writers []*writer
	for i := range parallel {
		writers = append(writers, newWriter(i))
	}
	n.start()
	for range rounds {
		var busy sync.WaitGroup
		for _, w := range writers {
			admin := n.admin()
			busy.Go(func() {
				err := w.write(t, admin)
				var refused *wire.Error
				if errors.As(err, &refused) {
					t.Errorf("the node refused a write: %v", err)
				}
			})
		}
		// The test waits for a random time, so that each round kills the node at a different point of the writes.
		<-time.After(rand.N(600 * time.Millisecond))
		n.kill()
		busy.Wait()
		if rand.N(3) == 0 {
			n.launch()
			// This short random wait makes the second kill hit the node during its startup, or just after it.
			<-time.After(rand.N(300 * time.Millisecond))
			n.kill()
		}
		n.start()
		var ledgers []ledger
		for _, w := range writers {
			ledgers = append(ledgers, w.ledger)
		}
		verify(t, n, ledgers)
		if t.Failed() {
			t.FailNow()
		}
	}
	total := 0
	for _, w := range writers {
		for changes := range maps.Values(w.ledger.changes) {
			total += changes
		}
	}
	if total == 0 {
		t.Error("no write was acknowledged between the kills")
	}
	n.stop()
	t.Logf("%d acknowledged changes", total)
}

// If a node is killed while it creates a new cluster, running the same command again must succeed.
func TestKilledBootstrapCanBeRetried_Long(t *testing.T) {
	t.Parallel()
	for i := range rounds {
		n := newNode(t)
		for range 1 + i%3 {
			n.launch()
			// The test waits for a random time, so that each round kills the node at a different point of the bootstrap.
			<-time.After(rand.N(250 * time.Millisecond))
			n.kill()
		}
		n.start()
		n.put(agent("A", "r"))
		n.kill()
		n.start()
		if _, _, err := n.admin().Get(timeoutContext(t), manifest.KindAgent, "A"); err != nil {
			t.Errorf("after the bootstrap was cut off and repeated: %v", err)
		}
		n.kill()
	}
}

// Killing a node rarely interrupts it in the middle of a file write. So this test uses `ulimit -f`, which reliably cuts
// a write short, as a full disk does.
func TestBootstrapCanBeRetriedAfterAPartialWrite(t *testing.T) {
	t.Parallel()
	for _, blocks := range []int{1, 8, 24, 32} { // These are file size limits for `ulimit -f`, in blocks of 512 bytes.
		n := newNode(t)
		cmd := sallyport(t, startArgs(n.dir)...)
		named := filepath.Join(t.TempDir(), cmd.Args[0])
		if err := os.Symlink(cmd.Path, named); err != nil {
			t.Fatal(err)
		}
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", fmt.Sprintf(`ulimit -f %d; exec "$@"`, blocks), "sh", named}, cmd.Args[1:]...)
		cut := launch(t, cmd)
		cut.waitForStderr("file too large")
		cut.kill()

		n.start()
		n.put(agent("A", "r"))
		n.kill()
	}
}
