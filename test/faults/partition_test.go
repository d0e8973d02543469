//go:build faults

package faults

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Editors and agents work at an edge that is cut off under an allowance, for many renewals of their tokens and through a restart. After
// the healing nobody is signed out, and those who were revoked meanwhile are refused as soon as the edge is fresh.
func TestEditorsAndAgentsWorkThroughAPartition(t *testing.T) {
	t.Parallel()
	s := startBranch(t)
	ctx, c := t.Context(), s.Cluster
	ann, bob := s.signIn("u0"), s.signIn("u1")
	kept, revoked := s.agents.tokens[0], s.agents.tokens[1]
	s.await("the edge to store its proof", func() error {
		content, _ := os.ReadFile(filepath.Join(c.Nodes[branchEdge].Dir, "freshness.json"))
		return expect(bytes.Contains(content, []byte(`"proof"`)), "the file holds %s", content)
	})

	bobsFromTheLeader := bob.AccessToken // unlike a local token, only the revocation can make the edge refuse it later

	// The first refresh begins before the edge can know that it is cut off.
	s.block(true)
	cut := time.Now()
	ann.refresh()
	t.Logf("the first refresh took %s", time.Since(cut).Round(time.Millisecond))
	for kind, id := range map[string]string{"user": idpName + "#u1", "token": revoked.id} {
		body := fmt.Appendf(nil, `{"kind":%q,"id":%q}`, kind, id)
		got, err := c.askUntilAnswered(ctx, branchVoter, http.MethodPost, "/v1/revocations", nil, body)
		s.must("revoke "+id, err)
		s.must("revoke "+id, got.decode(new(struct{})))
	}
	for range 5 {
		for _, e := range []*branchEditor{ann, bob} {
			e.refresh()
			e.work()
		}
		s.wantCall(branchEdge, s.trade(kept), "done")
	}
	s.wantCall(branchVoter, ann.AccessToken, "refused")
	s.await("the error for an expired token of a server", func() error {
		_, body, header := s.agents.begin(Call{}, "note")
		resp, err := c.do(ctx, branchEdge, http.MethodPost, "/mcp/"+ledger, kept.text, header, body)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return expect(bytes.Contains(text, []byte("ledger needs a new token, but this node is cut off")), "got %s", text)
	})

	s.must("kill the edge", c.Nodes[branchEdge].kill())
	s.must("start the edge", c.Nodes[branchEdge].start())
	s.await("the edge to be ready", func() error { return c.ready(ctx, branchEdge) })
	s.wantCall(branchEdge, ann.AccessToken, "refused")
	ann.refresh()
	bob.refresh()
	annsLocal, keptLocal, revokedLocal := ann.AccessToken, s.trade(kept), s.trade(revoked)
	s.wantCall(branchEdge, revokedLocal, "done")
	s.wantCall(branchEdge, bobsFromTheLeader, "done")
	s.wantRecordsOfLocalTokens()

	s.block(false)
	healed := time.Now()
	s.await("the edge to be fresh", func() error {
		ann.work()
		return c.provedFreshSince(ctx, branchEdge, healed)
	})
	for _, token := range []string{bobsFromTheLeader, bob.AccessToken, revoked.text, revokedLocal, keptLocal} {
		s.wantCall(branchEdge, token, "refused")
	}
	if status, body := s.post("/oauth/token", bob.refreshForm()); !strings.Contains(body, "invalid_grant") {
		t.Errorf("the revoked user's refresh gets %d %s, want invalid_grant", status, body)
	}
	s.wantCall(branchVoter, s.trade(kept), "done")
	s.await("the edge to refuse an editor's local token", func() error {
		ann.work()
		got := s.agents.callOnce(branchEdge, token{text: annsLocal})
		return expect(got == "refused", "got %q", got)
	})
	ann.refresh()
	s.wantCall(branchVoter, ann.AccessToken, "done")
	for _, line := range c.Findings.Lines() {
		t.Error(line)
	}
}

const branchVoter, branchEdge = 0, 1

// branch is a branch office whose clients use an edge, and its cluster with a single voter.
type branch struct {
	*Run
	t      *testing.T
	people *people
	issued int // the number of tokens that clients have got at the edge
}

func startBranch(t *testing.T) *branch {
	config := settings(t)
	config.Voters, config.Edges = 1, 1
	s := &branch{t: t}
	var err error
	s.Run, err = NewRun(config)
	s.must("prepare the cluster", err)
	t.Cleanup(func() { s.must("stop the cluster", s.Close()) })
	ctx, c := t.Context(), s.Cluster
	const serverTokenLifetime = 10 * time.Second
	h, err := startHub(c.Network.Host(), serverTokenLifetime, s.clock)
	s.must("start the identity provider", err)
	s.people = newPeople(c, h, 2)
	t.Cleanup(func() {
		s.people.close()
		s.must("stop the identity provider", h.close())
	})
	s.must("form the cluster", s.Form(ctx))
	s.must("configure the cluster", errors.Join(
		h.configure(ctx, c),
		c.put(ctx, "clusters", "Cluster", "default", object{"publicURL": publicURL, "registration": true, "onStale": object{"serve": "24h"}}),
		c.put(ctx, "upstreams", "Upstream", ledger, h.upstream("client_credentials")),
	))
	return s
}

func (s *branch) must(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

func (s *branch) await(what string, ask func() error) {
	s.t.Helper()
	s.must("wait", s.Cluster.await(s.t.Context(), what, func(context.Context) error { return ask() }))
}

// expect returns an error with the given text unless ok.
func expect(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func (s *branch) block(isBlocked bool) {
	network := s.Cluster.Network
	s.must("change the network", errors.Join(
		network.Block(branchEdge, []int{branchVoter}, isBlocked), network.Block(branchVoter, []int{branchEdge}, isBlocked),
	))
}

// post sends a form, or else JSON, to an OAuth endpoint of the edge.
func (s *branch) post(path, body string) (status int, response string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, publicURL+path, strings.NewReader(body))
	s.must("build a request", err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if json.Valid([]byte(body)) {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := person{people: s.people, node: branchEdge}.RoundTrip(r)
	s.must("POST "+path, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	s.must("POST "+path, err)
	return resp.StatusCode, string(text)
}

// mustPost is post for a request that must succeed. It decodes the response.
func (s *branch) mustPost(path, body string, into any) {
	s.t.Helper()
	status, response := s.post(path, body)
	s.must("POST "+path, expect(status/100 == 2 && json.Unmarshal([]byte(response), into) == nil, "got %d %s", status, response))
}

// trade returns the access token that the agent gets for a gateway token.
func (s *branch) trade(key token) string {
	s.t.Helper()
	var got struct {
		AccessToken string `json:"access_token"`
	}
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {agentName}, "client_secret": {key.text}}
	s.mustPost("/oauth/token", form.Encode(), &got)
	s.issued++
	return got.AccessToken
}

func (s *branch) wantCall(node int, bearer, want string) {
	s.t.Helper()
	if got := s.agents.callOnce(node, token{text: bearer}); got != want {
		s.t.Fatalf("a call at %s has the outcome %q, want %q", s.Cluster.Nodes[node].ID, got, want)
	}
}

// wantRecordsOfLocalTokens checks that the edge's audit log has a record of each token since the cut.
func (s *branch) wantRecordsOfLocalTokens() {
	text, err := testnode.ReadAuditLog(s.Cluster.Nodes[branchEdge].Dir)
	s.must("read the audit log", err)
	recorded := bytes.Count(text, []byte(`"change":"issue local token"`))
	if recorded != s.issued {
		s.t.Errorf("the audit log has %d records of local tokens, want %d", recorded, s.issued)
	}
}

// branchEditor has the habits of VS Code. It refreshes a token that has under five minutes left, and would forget its sign-in at a failed
// refresh or a 401. Either therefore fails the test.
type branchEditor struct {
	ClientID     string `json:"client_id"`
	AccessToken  string `json:"access_token"`
	RefreshToken string `json:"refresh_token"`
	ExpiresIn    int    `json:"expires_in"`

	branch   *branch
	obtained time.Time
}

// signIn returns an editor that a user has authorized.
func (s *branch) signIn(user string) *branchEditor {
	const callback, verifier = "http://127.0.0.1/callback", "a-verifier-of-forty-three-characters-or-more"
	e, ctx := &branchEditor{branch: s}, s.t.Context()
	s.mustPost("/oauth/register", `{"redirect_uris":["`+callback+`"],"token_endpoint_auth_method":"none"}`, e)
	challenge := sha256.Sum256([]byte(verifier))
	query := url.Values{
		"client_id": {e.ClientID}, "redirect_uri": {callback}, "response_type": {"code"}, "code_challenge_method": {"S256"},
		"code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])},
	}
	b := s.people.browserOf(user, branchEdge)
	page, err := requireOK(b.Open(ctx, publicURL+"/oauth/authorize?"+query.Encode()))
	s.must("open the consent page", err)
	form, err := browsertest.FormWithButton(page.Source, "approve")
	s.must("read the consent page", err)
	b.StopAtRedirects()
	page, err = b.Send(ctx, publicURL+"/oauth/authorize", form.Fill(url.Values{"do": {"approve"}}))
	s.must("consent", err)
	back, err := url.Parse(page.Next())
	s.must("read the redirect", err)
	redeem := url.Values{
		"grant_type": {"authorization_code"}, "client_id": {e.ClientID}, "code": {back.Query().Get("code")}, "code_verifier": {verifier},
	}
	s.mustPost("/oauth/token", redeem.Encode(), e)
	e.obtained = time.Now()
	e.work() // the call also shows that the edge has the authorization
	return e
}

func (e *branchEditor) refreshForm() string {
	return url.Values{"grant_type": {"refresh_token"}, "client_id": {e.ClientID}, "refresh_token": {e.RefreshToken}}.Encode()
}

func (e *branchEditor) refresh() {
	e.branch.t.Helper()
	e.branch.mustPost("/oauth/token", e.refreshForm(), e)
	e.branch.issued++
	e.obtained = time.Now()
}

// work calls a tool at the edge.
func (e *branchEditor) work() {
	e.branch.t.Helper()
	if time.Duration(e.ExpiresIn)*time.Second-time.Since(e.obtained) < 5*time.Minute {
		e.refresh()
	}
	e.branch.wantCall(branchEdge, e.AccessToken, "done")
}
