package server

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// release is a folder in testdata with what a released version left behind: a node's data directory and key, a backup of its cluster,
// and its API responses.
type release struct {
	version     string // the release's version number, which the Makefile maps to a commit
	recorded    time.Time
	accessToken string // stored for the user idp#alice at the upstream "up"
}

// forEachRelease runs a test once for each release. A fake clock is set to just after the release's data was recorded, because the
// certificates and tokens in that data expire.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	t.Parallel()
	for _, r := range []release{
		{"0.1.0-dev", time.Date(2026, 12, 22, 20, 30, 0, 0, time.UTC), "at-6Kds72-9CopJvc17yvSpFtRs"},
		{"0.1.0", time.Date(2026, 12, 26, 5, 30, 0, 0, time.UTC), "at-KNAneX1Rik4Ly7J0pZoXu4H-"},
		{"0.2.0", time.Date(2026, 12, 26, 17, 15, 0, 0, time.UTC), "at-OqO-5U4ynZqUZYTq9D3ZzhR7"},
		{"0.3.0", time.Date(2026, 12, 27, 9, 50, 0, 0, time.UTC), "at-d2pnlj3m5L3BvILHwbdNqEs5"},
		{"0.4.0", time.Date(2026, 12, 29, 3, 50, 0, 0, time.UTC), "at-bAweH5VHeqPg_x1mrEA9ZuyM"},
		{"0.5.0", time.Date(2026, 12, 31, 11, 55, 0, 0, time.UTC), "at-4l38wIe531EyZOwaDd1MROpt"},
		{"0.6.0", time.Date(2027, 1, 1, 17, 15, 0, 0, time.UTC), "at-HVb3gRzN3mFqdXr4cSWg8GFL"},
		{"0.7.0", time.Date(2027, 1, 3, 13, 20, 0, 0, time.UTC), "at-wV-Tg7w8FY9YZZp2crZLAuWc"},
		{"0.8.0", time.Date(2027, 1, 5, 11, 45, 0, 0, time.UTC), "at-v_5J1rLptjk5OYsXvgDaqRp-"},
	} {
		t.Run(r.version, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(r.recorded))
				test(t, r)
			})
		})
	}
}

func (r release) path(file string) string { return filepath.Join("testdata", r.version, file) }

func (r release) read(t *testing.T, file string) string {
	t.Helper()
	return strings.TrimSpace(readFile(t, r.path(file)))
}

// The current code must start from the data directory of each earlier release, and give the API responses that the release gave.
func TestNodeStartsFromTheDataDirectoryOfEveryReleasedVersion(t *testing.T) {
	forEachRelease(t, func(t *testing.T, r release) {
		dir := t.TempDir()
		unpack(t, r.path("data.tar.gz"), dir)
		n := unwire(t, r, filepath.Join(dir, "n"), false)
		owner := r.read(t, "owner.token")
		n.assertResponseIncludes(t, owner, "/v1/credentials", r.read(t, "credentials.json"))
		n.assertResponseIncludes(t, owner, wire.PathAudit, `{"records":`+r.read(t, "audit.json")+`}`)
		if history, err := os.ReadFile(r.path("history.json")); err == nil { // releases before 0.2.0 kept no history
			for _, revision := range decoded(t, history).(map[string]any)["items"].([]any) {
				n.ask(t, http.MethodGet, wire.PathRevisions+"/"+revision.(map[string]any)["id"].(string), owner, nil)
			}
		}
		n.assertHasResources(t, r, owner)
		n.assertCredentialsWork(t, r)
		agent := `{"apiVersion": "sallyport/v1", "kind": "Agent", "metadata": {"name": "new"}, "spec": {}}`
		if w := n.request(t, http.MethodPut, "/v1/agents/new", owner, strings.NewReader(agent)); w.Code != http.StatusCreated {
			t.Errorf("the first write: got %d %s, want 201", w.Code, w.Body)
		}
	})
}

// A backup from each earlier release is restored into a new cluster, which must then have its resources and working credentials.
func TestNodeRestoresABackupFromEveryReleasedVersion(t *testing.T) {
	forEachRelease(t, func(t *testing.T, r release) {
		n := unwire(t, r, t.TempDir(), true)
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		part, err := form.CreateFormFile(wire.PartArchive, "state.backup")
		if err == nil {
			_, err = part.Write([]byte(readFile(t, r.path("state.backup"))))
		}
		if err := errors.Join(err, form.Close()); err != nil {
			t.Fatal(err)
		}
		owner := strings.TrimSpace(readFile(t, n.AdminTokenPath()))
		n.ask(t, http.MethodPost, wire.PathRestore+"?keepTokens=true", owner, &body, "Content-Type", form.FormDataContentType())
		// The resources' field "modified" is not compared, because a restore changes it.
		n.assertHasResources(t, r, r.read(t, "owner.token"), "modified")
		n.assertCredentialsWork(t, r)
	})
}

// The OpenAPI document must still have every path, method and field of each earlier release. Only descriptive texts may change.
func TestAdminAPIStaysCompatibleWithEveryReleasedVersion(t *testing.T) {
	forEachRelease(t, func(t *testing.T, r release) {
		n := unwire(t, r, t.TempDir(), true)
		n.assertResponseIncludes(t, "", "/v1/openapi.json", r.read(t, "openapi.json"), "description", "summary", "title", "version")
	})
}

// unwired is a node without sockets, so that it can run in virtual time. Tests call its handlers directly.
type unwired struct{ *Node }

// unwire starts a node with the release's key, but without opening any listener.
func unwire(t *testing.T, r release, dir string, bootstrap bool) unwired {
	t.Helper()
	cfg := testConfig(dir)
	cfg.Bootstrap = bootstrap
	cfg.OpsListen = ""
	cfg.Key = filepath.Join(t.TempDir(), "node.key")
	if err := os.WriteFile(cfg.Key, []byte(r.read(t, "node.key")), 0o600); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	n := unwired{&Node{
		cfg: cfg, version: "test", log: log, url: "https://127.0.0.1:29500", publicMux: http.NewServeMux(),
		events: clusterlog.NewEvents(identity.FactsOf, log), done: make(chan struct{}),
	}}
	n.adminMux = n.publicMux
	cleanUp(t, func() {
		if err := n.abandon(); err != nil {
			t.Error(err)
		}
	})
	ctx := t.Context()
	for _, step := range []func() error{
		func() error { return n.openDir(ctx) },
		func() error { return n.openCluster(t) },
		func() error { return n.openParts(ctx) },
		func() error { return n.awaitState(ctx) },
		func() error { return n.openFront(ctx) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// openCluster does the job of Node.enterCluster, but with a simulated UDP socket and clock.
func (n unwired) openCluster(t *testing.T) error {
	kek, err := crypto.OpenKEK(t.Context(), n.cfg.KeyURI())
	if err != nil {
		return err
	}
	at, begun := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 29501}, time.Now()
	n.cluster, err = cluster.Open(cluster.Config{
		DataDir: n.dir, KEK: kek, Conn: simnet.NewBlockingSimConn(at, &simnet.PerfectRouter{}), Bootstrap: n.cfg.Bootstrap, Logger: n.log,
		Self:     cluster.Self{Region: n.cfg.Region, URL: n.url, ClusterAddr: at.String(), Version: n.version, Level: raftfsm.Level},
		BootTime: func() time.Duration { return time.Since(begun) },
	})
	return err
}

// request sends a request with a token, and returns the response.
func (n unwired) request(t *testing.T, method, path, token string, body io.Reader, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), method, n.url+path, body)
	r.Header.Set("Authorization", "Bearer "+token)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	n.publicMux.ServeHTTP(w, r)
	return w
}

// ask sends a request, and fails the test unless it succeeds.
func (n unwired) ask(t *testing.T, method, path, token string, body io.Reader, header ...string) any {
	t.Helper()
	w := n.request(t, method, path, token, body, header...)
	if w.Code != http.StatusOK {
		t.Fatalf("%s %s: got %d %s, want 200", method, path, w.Code, w.Body)
	}
	return decoded(t, w.Body.Bytes())
}

// assertResponseIncludes checks that the response to a GET request contains all of the JSON that an earlier release returned.
func (n unwired) assertResponseIncludes(t *testing.T, token, path, was string, free ...string) {
	t.Helper()
	for _, line := range missing(decoded(t, []byte(was)), n.ask(t, http.MethodGet, path, token, nil), path, free) {
		t.Error(line)
	}
}

// assertHasResources checks that the node has every resource of an earlier release. Query values in URLs, which old releases showed, are
// expected to be hidden now.
func (n unwired) assertHasResources(t *testing.T, r release, token string, free ...string) {
	t.Helper()
	paths := map[string]string{
		"Agent": "agents", "Check": "checks", "Cluster": "clusters", "IdentityProvider": "identityproviders", "Policy": "policies",
		"Redaction": "redactions", "Role": "roles", "Team": "teams", "Toolset": "toolsets", "Upstream": "upstreams",
	}
	resources := strings.ReplaceAll(r.read(t, "resources.yaml"), "?k=1", "?k="+raftfsm.Hidden)
	// The recorded resources were printed by the command line, which adds a "Generated from" comment to policies. Remove that comment,
	// because the API does not return it.
	resources = regexp.MustCompile(`(?m)^ *// Generated from spec\.(allow|deny);.*\n`).ReplaceAllString(resources, "")
	for documents := yaml.NewDecoder(strings.NewReader(resources)); ; {
		var document map[string]any
		if err := documents.Decode(&document); errors.Is(err, io.EOF) || (err == nil && document == nil) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		name := document["metadata"].(map[string]any)["name"].(string)
		text, err := json.Marshal(document)
		if err != nil {
			t.Fatal(err)
		}
		n.assertResponseIncludes(t, token, "/v1/"+paths[document["kind"].(string)]+"/"+name, string(text), free...)
	}
}

// assertCredentialsWork checks that tokens from an earlier release still identify the same agents and users, that revoked ones stay
// revoked, and that the stored upstream credentials can still be used.
func (n unwired) assertCredentialsWork(t *testing.T, r release) {
	t.Helper()
	for _, c := range []struct{ token, upstream, agent, user, presented string }{
		{"agent.token", "keyed", "plain", "", "Bearer canary"},
		{"user.token", "up", "a", "idp#alice", "Bearer " + r.accessToken},
	} {
		caller, err := n.auth.AuthenticateAgent(r.read(t, c.token))
		if err != nil || caller.Agent.Name != c.agent || caller.UserID() != c.user {
			t.Errorf("%s: %+v, %v; want agent %s and user %q", c.token, caller, err, c.agent, c.user)
			continue
		}
		u, _ := n.cluster.Read().Upstream(c.upstream)
		credential, err := n.creds.Credential(t.Context(), u, c.user)
		if carried := credential.Authorization().Header; err != nil || len(carried) != 1 || carried[0].Value != c.presented {
			t.Errorf("the credential sent to %s = %q (err %v), want %q", c.upstream, carried, err, c.presented)
		}
	}
	if caller, err := n.auth.AuthenticateAgent(r.read(t, "revoked.token")); !errors.Is(err, identity.ErrRevoked) {
		t.Errorf("authenticating the revoked token = %+v, %v, want ErrRevoked", caller, err)
	}
}

func decoded(t *testing.T, text []byte) (value any) {
	t.Helper()
	if err := json.Unmarshal(text, &value); err != nil {
		t.Fatalf("decode the JSON: %v: %s", err, text)
	}
	return value
}

// missing lists the parts of an old JSON value that the current value lacks or has changed. The order of arrays does not matter. The last
// argument names the members whose values may change.
func missing(was, is any, at string, free []string) (lines []string) {
	switch was := was.(type) {
	case map[string]any:
		now, _ := is.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(was)) {
			if value, ok := now[name]; loosened(name, was[name], value) {
				continue
			} else if !ok {
				lines = append(lines, fmt.Sprintf("%s: there is no %s any more", at, name))
			} else if !slices.Contains(free, name) {
				lines = append(lines, missing(was[name], value, at+" "+name, free)...)
			}
		}
	case []any:
		now, _ := is.([]any)
		for _, element := range was {
			if !slices.ContainsFunc(now, func(e any) bool { return len(missing(element, e, "", free)) == 0 }) {
				lines = append(lines, fmt.Sprintf("%s: there is no %v any more", at, element))
			}
		}
	default:
		if !reflect.DeepEqual(was, is) {
			lines = append(lines, fmt.Sprintf("%s: it was %v and is %v", at, was, is))
		}
	}
	return lines
}

// loosened reports whether a JSON Schema keyword has changed only so as to accept more: an upper limit was raised or dropped, an integer
// may now be any number, a pattern has further alternatives, or a request's body or parameter has become optional.
func loosened(name string, was, is any) bool {
	if name == "required" && was == true && is == nil { // the required members of an object are a list, and must stay
		return true
	}
	if (name == "type" && was == "integer" && is == "number") || (name == "format" && was == "int64" && is == "double") {
		return true
	}
	if old, ok := was.(string); ok && name == "pattern" {
		return old == regexp.MustCompile(`\|[a-z]+`).ReplaceAllStringFunc(fmt.Sprint(is), func(alternative string) string {
			if strings.Contains(old, alternative) {
				return alternative
			}
			return ""
		})
	}
	before, isNumber := was.(float64)
	now, _ := is.(float64)
	return isNumber && (name == "maxItems" || name == "maxLength") && (is == nil || now >= before)
}

func unpack(t *testing.T, archive, into string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for files := tar.NewReader(unzipped); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil && h.Typeflag == tar.TypeDir {
			err = os.Mkdir(filepath.Join(into, h.Name), 0o700)
		} else if err == nil {
			var text []byte
			if text, err = io.ReadAll(files); err == nil {
				err = os.WriteFile(filepath.Join(into, h.Name), text, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
