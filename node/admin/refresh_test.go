package admin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const connectSpec = `{"url":"https://u.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`

// alices is the id of alice's credential for the upstream u, which bench.connect creates.
const alices = "u:user/corp#alice"

// connect stores a connected account of corp#alice at the upstream u. An empty refreshToken means that the account has none.
func (b *bench) connect(refreshToken string) {
	b.t.Helper()
	b.connectAs("c", refreshToken)
}

// connectAs is like connect, but records clientID as the gateway's OAuth client.
func (b *bench) connectAs(clientID, refreshToken string) {
	b.t.Helper()
	if _, ok := b.store.Read().Upstream("u"); !ok {
		b.wants(b.put("/v1/identityproviders/corp", providerSpec), http.StatusCreated, "created")
		b.wants(b.put("/v1/clusters/default", `{"publicURL":"https://gateway.example"}`), http.StatusCreated, "created")
		b.wants(b.put("/v1/upstreams/u", connectSpec), http.StatusCreated, "created")
		b.apply(&raftfsm.PutUser{Time: 1, User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"}})
	}
	u, _ := b.store.Read().Upstream("u")
	flow := route.NewID("f")
	b.apply(&raftfsm.PutFlow{Time: 1, Sealed: b.sealed(raftfsm.FlowSecret(flow), 1, "verifier"), Flow: raftfsm.Flow{
		ID: flow, Kind: raftfsm.FlowConnect, User: "corp#alice", Upstream: "u", UpstreamIndex: u.BindingIndex, Issuer: "https://login.example",
		TokenURL: "https://login.example/token", RevocationURL: "https://login.example/revoke", ClientID: clientID,
		RedirectURI: "https://gateway.example/callback", ExpireTime: 100,
	}})
	b.apply(&raftfsm.TakeFlow{Time: 1, ID: flow, Attempt: raftfsm.Attempt{ID: "a-" + flow, Node: "n1"}})
	generation := uint64(1)
	if old, ok := b.store.Read().Credential(alices); ok {
		generation = old.Generation + 1
	}
	c := raftfsm.Credential{
		ID: alices, Upstream: "u", Subject: raftfsm.UserSubject("corp#alice"), Grant: raftfsm.GrantAuthorizationCode,
		State:      raftfsm.CredentialActive,
		Generation: generation, Sealed: b.access(generation), Scheme: "Bearer", Header: "Authorization", Scope: "read",
		ExpireTime: b.now.Add(time.Hour).UnixMilli(), RefreshTime: b.now.Add(50 * time.Minute).UnixMilli(),
	}
	command := &raftfsm.ConnectCredential{Time: b.now.UnixMilli(), Flow: flow, Attempt: "a-" + flow, Credential: c}
	if refreshToken != "" {
		command.RefreshToken = b.sealed(raftfsm.RefreshSecret(alices, generation), generation, refreshToken)
		sum := sha256.Sum256([]byte(refreshToken))
		command.Credential.RefreshHash = sum[:]
	}
	b.apply(command)
}

func (b *bench) sealed(id string, generation uint64, text string) []byte {
	b.t.Helper()
	sealed, err := b.keys.Named(raftfsm.KeyringControl).Seal(crypto.SecretString(text), secretBinding(id, generation))
	if err != nil {
		b.t.Fatal(err)
	}
	return sealed
}

// access returns an encrypted access token for alice's credential. generation is the credential's version, which each refresh increments.
func (b *bench) access(generation uint64) map[string][]byte {
	b.t.Helper()
	sealed, err := b.keys.SealFor(nil, crypto.SecretString("canary"), crypto.CredentialBinding(alices, generation))
	if err != nil {
		b.t.Fatal(err)
	}
	return sealed
}

// begin records that node n1 has started to refresh alice's credential, and returns the id of the attempt.
func (b *bench) begin() string {
	b.t.Helper()
	c, _ := b.store.Read().Credential(alices)
	attempt := route.NewID("r")
	b.apply(&raftfsm.BeginRefresh{
		Time: b.now.UnixMilli(), Credential: alices, Generation: c.Generation, Attempt: attempt, Node: "n1",
		Deadline: b.now.Add(time.Minute).UnixMilli(),
	})
	return attempt
}

// complete records the outcome of a refresh attempt.
func (b *bench) complete(attempt string, outcome raftfsm.RefreshOutcome) {
	b.t.Helper()
	command := &raftfsm.CompleteRefresh{
		Time: b.now.UnixMilli(), Credential: alices, Attempt: attempt, Outcome: outcome, Problem: "the server is down",
	}
	if outcome == raftfsm.RefreshKept {
		command.NextTime = b.now.Add(time.Minute).UnixMilli()
	}
	if outcome == raftfsm.RefreshRenewed {
		c, _ := b.store.Read().Credential(alices)
		next := c.Generation + 1
		sum := sha256.Sum256([]byte(attempt))
		command.Problem = ""
		command.Renewed = &raftfsm.Renewed{
			Generation: next, Sealed: b.access(next), RefreshToken: b.sealed(raftfsm.RefreshSecret(alices, next), next, attempt),
			RefreshHash: sum[:],
		}
	}
	b.apply(command)
}

// actAsLeader simulates the leader in the background. Once a refresh is requested, it completes that refresh with the given outcome.
func (b *bench) actAsLeader(outcome raftfsm.RefreshOutcome) (ended <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			v := b.store.Read()
			changed := v.WatchCredentials()
			for range v.CredentialsDue(b.now.UnixMilli()) {
				b.complete(b.begin(), outcome)
				return
			}
			if changed.Wait(b.t.Context()) != nil {
				return
			}
		}
	}()
	return done
}

// idleRefresher is a stub that starts no refreshes, so that the test can drive them. Fetching a token always fails.
type idleRefresher struct{}

func (idleRefresher) ForceRefresh(*raftfsm.Credential) {}
func (idleRefresher) FetchAgain(context.Context, *raftfsm.Credential) error {
	return errors.New("status 502")
}

func refreshPath(id string) string { return "/v1/credentials/" + url.PathEscape(id) + "/refresh" }

func TestCredentialRefreshReportsEachOutcomeWithoutSecrets(t *testing.T) {
	for outcome, want := range map[raftfsm.RefreshOutcome][]string{
		raftfsm.RefreshRenewed: {`"outcome":"renewed"`, `"state":"active"`, `"generation":2`},
		raftfsm.RefreshKept: {
			`"outcome":"failed"`, `"state":"active"`, `"generation":1`, `"failures":1`, "the server is down", "the gateway will retry",
		},
		raftfsm.RefreshEnded: {
			`"outcome":"lost"`, `"state":"ended"`, "the server is down", "connect again, at https://gateway.example/connect/u",
		},
		raftfsm.RefreshUncertain: {`"outcome":"lost"`, `"state":"uncertain"`, "connect again, at https://gateway.example/connect/u"},
	} {
		t.Run(string(outcome), func(t *testing.T) {
			b := newBench(t)
			b.connect("rt-canary")
			ended := b.actAsLeader(outcome)
			got := b.do(wire.RoleOperator, "POST", refreshPath(alices), "")
			<-ended
			for _, text := range want {
				b.wants(got, http.StatusOK, text)
			}
			if strings.Contains(got.body+b.log.String(), "canary") {
				t.Error("a response or the log contains a secret")
			}
			var list wire.AuditList
			b.read("/v1/audit?kind=admin", &list)
			if last := list.Records[len(list.Records)-1]; last.Change != "refresh" || last.Subject != "credential/"+alices ||
				last.Token != "at-operator" {
				t.Errorf("audit record = %+v, want a refresh of alice's credential by at-operator", last)
			}
		})
	}
}

// A refresh request must wait for the attempt in flight, because a second attempt would present the same refresh token twice.
func TestRefreshRequestWaitsForARunningRefreshInsteadOfStartingAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.connect("rt")
		attempt := b.begin()
		var list wire.List[wire.Credential]
		b.read("/v1/credentials?user=corp%23alice", &list)
		if len(list.Items) != 1 || list.Items[0].Attempt == nil || list.Items[0].Attempt.Node != "n1" ||
			list.Items[0].Attempt.Deadline.IsZero() || !list.Items[0].RefreshAt.IsZero() {
			t.Errorf("alice's credentials = %+v, want one with an attempt on n1 and no refresh time", list.Items)
		}
		before := b.store.Applied()
		answered := make(chan answer)
		go func() { answered <- b.do(wire.RoleOperator, "POST", refreshPath(alices), "") }()
		synctest.Wait()
		b.complete(attempt, raftfsm.RefreshRenewed)
		b.wants(<-answered, http.StatusOK, `"outcome":"renewed"`)
		if b.store.Applied() != before+1 {
			t.Error("a second refresh was requested while one was in flight")
		}
	})
}

func TestWaitingForACredentialRefreshTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.connect("rt")
		began := time.Now()
		b.wants(b.do(wire.RoleOperator, "POST", refreshPath(alices), ""), http.StatusAccepted, `"outcome":"pending"`)
		if waited := time.Since(began); waited != 30*time.Second {
			t.Errorf("the request waited %s, want 30s", waited)
		}
		c, _ := b.store.Read().Credential(alices)
		if c.RefreshTime != b.now.UnixMilli() {
			t.Error("the credential was not marked as due for a refresh")
		}
	})
}

func TestRefreshEndpointExplainsWhyACredentialCannotBeRefreshed(t *testing.T) {
	revoke := func(b *bench, id string) {
		b.wants(b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"credential","id":"`+id+`"}`), http.StatusCreated, "committed")
	}
	const gateway = "u:gateway"
	clientCredential := func(b *bench) {
		b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp","credential":{"grant":"client_credentials","issuer":"https://login.example",`+
			`"clientID":"c","clientSecret":"s"}}`)
		u, _ := b.store.Read().Upstream("u")
		b.apply(&raftfsm.PutCredential{Credential: raftfsm.Credential{
			ID: gateway, Upstream: "u", Subject: raftfsm.SubjectGateway, Grant: raftfsm.GrantClientCredentials, State: raftfsm.CredentialActive,
			Generation:    1,
			UpstreamIndex: u.ModifyIndex,
		}})
	}
	for name, test := range map[string]struct {
		id      string
		prepare func(b *bench)
		status  int
		want    string
	}{
		"none": {"u:user/corp#nobody", func(*bench) {}, http.StatusNotFound, "there is no credential"},
		"static": {
			gateway, func(b *bench) { b.put("/v1/upstreams/u", staticUpstream(`"v"`)) }, http.StatusConflict,
			"apply server u with the new one in credential.header.value",
		},
		"client, failing": {gateway, clientCredential, http.StatusOK, `"outcome":"failed"`},
		"client, revoked": {
			gateway, func(b *bench) { clientCredential(b); revoke(b, gateway) }, http.StatusConflict, "it is revoked; apply server u again",
		},
		"no refresh token": {
			alices, func(b *bench) { b.connect("") }, http.StatusConflict,
			"server gave no refresh token; when it expires, the user has to connect again, at https://gateway.example/connect/u",
		},
		"revoked": {
			alices, func(b *bench) { b.connect("rt"); revoke(b, alices) }, http.StatusConflict, "it is revoked; the user has to connect again",
		},
		"ended": {
			alices, func(b *bench) { b.connect("rt"); b.complete(b.begin(), raftfsm.RefreshEnded) }, http.StatusConflict,
			"it is ended; the user has to connect again",
		},
		"uncertain": {
			alices, func(b *bench) { b.connect("rt"); b.complete(b.begin(), raftfsm.RefreshUncertain) }, http.StatusConflict,
			"it is uncertain; the user has to connect again",
		},
		"aside": {alices, func(b *bench) {
			b.connect("rt")
			b.put("/v1/upstreams/u", strings.Replace(connectSpec, "u.example", "v.example", 1))
		}, http.StatusConflict, "until 2027-01-22 08:00 UTC by undoing the change; otherwise the user has to connect again"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			test.prepare(b)
			before := b.store.Applied()
			b.wants(b.do(wire.RoleOperator, "POST", refreshPath(test.id), ""), test.status, test.want)
			if b.store.Applied() != before {
				t.Error("the refused refresh changed the state")
			}
		})
	}
	b := newBench(t)
	b.wants(b.do(wire.RoleViewer, "POST", refreshPath(alices), ""), http.StatusForbidden, "operator")
}

// A request to refresh a credential must succeed even if the node has not replicated the credential yet, or if another refresh finishes
// just before the request is committed.
func TestCredentialRefreshSucceedsDespiteReplicationLagOrAConcurrentRefresh(t *testing.T) {
	b := newBench(t)
	b.cluster.catchUp = func() { b.connect("rt") }
	ended := b.actAsLeader(raftfsm.RefreshRenewed)
	b.wants(b.do(wire.RoleOperator, "POST", refreshPath(alices), ""), http.StatusOK, `"generation":2`)
	<-ended

	b.store.before = func() { b.complete(b.begin(), raftfsm.RefreshRenewed) }
	ended = b.actAsLeader(raftfsm.RefreshRenewed)
	b.wants(b.do(wire.RoleOperator, "POST", refreshPath(alices), ""), http.StatusOK, `"generation":4`)
	<-ended

	b.store.before = func() { b.apply(&raftfsm.DeleteUpstream{Name: "u"}) }
	b.wants(b.do(wire.RoleOperator, "POST", refreshPath(alices), ""), http.StatusNotFound, "no such record")
}

func TestCredentialListShowsRefreshStatusWithoutSecrets(t *testing.T) {
	b := newBench(t)
	b.connect("rt-canary")
	b.complete(b.begin(), raftfsm.RefreshKept)
	got := b.do(wire.RoleViewer, "GET", "/v1/credentials?upstream=u", "")
	var list wire.List[wire.Credential]
	if err := json.Unmarshal([]byte(got.body), &list); err != nil || len(list.Items) != 1 {
		t.Fatalf("got error %v and body %s, want a list of one credential", err, got.body)
	}
	c := list.Items[0]
	if c.ID != alices || c.Subject != "user/corp#alice" || c.State != raftfsm.CredentialActive || c.Generation != 1 || !c.Refreshable ||
		c.Failures != 1 ||
		c.Problem != "the server is down" || !c.RefreshAt.Equal(b.now.Add(time.Minute)) || !c.Expires.Equal(b.now.Add(time.Hour)) ||
		!c.Obtained.Equal(b.now) || c.Attempt != nil {
		t.Errorf("credential = %+v, want alice's, active and refreshable in generation 1, with its three times", c)
	}
	if strings.Contains(got.body, "canary") || strings.Contains(strings.ToLower(got.body), "hash") {
		t.Errorf("the response contains a secret or a hash: %s", got.body)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/credentials?user=corp%23bob", ""), http.StatusOK, `"items":[]`)
}

func TestUpstreamWithUserDataMayUseASharedCredentialOnlyIfExplicitlyAllowed(t *testing.T) {
	b := newBench(t)
	for _, credential := range []string{
		`{"grant":"static","header":{"name":"X","value":"v"}}`,
		`{"grant":"client_credentials","issuer":"https://login.example","clientID":"c","clientSecret":"s"}`,
	} {
		spec := `{"url":"https://u.example/mcp","userData":true,"credential":` + credential + `}`
		b.wants(b.put("/v1/upstreams/u?dryRun=true", spec), http.StatusUnprocessableEntity, "which userData: true forbids")
		b.wants(
			b.put("/v1/upstreams/u?dryRun=true", strings.Replace(spec, `"userData"`, `"allowService":true,"userData"`, 1)), http.StatusOK, "created",
		)
	}
	b.wants(b.put("/v1/upstreams/u?dryRun=true", connectSpec), http.StatusOK, "created")
}

func TestAuthorizationCodeClientSecretIsEncryptedAndKeptAcrossEdits(t *testing.T) {
	b := newBench(t)
	spec := func(credential string) string {
		return `{"url":"https://u.example/mcp","credential":{"grant":"authorization_code"` + credential + `}}`
	}
	const client = `,"issuer":"https://login.example","clientID":"c","clientSecret":"canary"`
	b.wants(b.put("/v1/upstreams/u", spec(client)), http.StatusCreated, `"clientSecret":{"set":true}`)
	kept := strings.Replace(client, `"canary"`, `{"set":true}`, 1)
	b.wants(b.put("/v1/upstreams/u", spec(kept)), http.StatusOK, "unchanged")
	b.wants(
		b.put("/v1/upstreams/u", spec(kept+`,"reuse":{"grace":"30s"},"authorizeParams":{"prompt":"consent"}`)), http.StatusOK,
		`"reuse":"grace: 30s"`,
	)
	b.wants(b.put("/v1/upstreams/u", spec(kept+`,"reuse":"grace:30s","authorizeParams":{"prompt":"consent"}`)), http.StatusOK, "unchanged")
	b.wants(
		b.put("/v1/upstreams/u", spec(strings.Replace(kept, "login", "evil", 1))), http.StatusUnprocessableEntity, "give the secret itself",
	)
	u, _ := b.store.Read().Upstream("u")
	text, err := b.keys.Named(raftfsm.KeyringControl).Open(u.ClientSecret, crypto.ClientSecretBinding("u", u.SecretGeneration))
	if err != nil || text.ExposeString() != "canary" || u.ClientAuth != "" {
		t.Errorf("stored ClientAuth = %+v (err %v), want it empty and the secret sealed", u.ClientAuth, err)
	}

	b.wants(b.put("/v1/upstreams/u", spec("")), http.StatusOK, `"outcome":"changed"`)
	if u, _ := b.store.Read().Upstream("u"); len(u.ClientSecret) != 0 || u.ClientAuth != "" {
		t.Error("the client secret is still stored after it was removed")
	}
	b.wants(b.put("/v1/upstreams/u", spec(kept)), http.StatusUnprocessableEntity, "none is stored")
	b.wants(b.put("/v1/upstreams/u", spec(client)), http.StatusOK, `"secretChanged":true`)
	if u, _ := b.store.Read().Upstream("u"); u.SecretGeneration != 2 {
		t.Errorf("the generation is %d, want 2", u.SecretGeneration)
	}
}

// When asked to revoke one token, some OAuth servers revoke all of the user's tokens. The gateway therefore defers such a request until the
// user has no other credential at that server, or until an operator orders it to be sent.
func TestDeferredRevocationsOfUpstreamTokensCanBeReleasedByAnOperator(t *testing.T) {
	b := newBench(t)
	b.connect("first")
	item := func() *wire.Credential {
		var list wire.List[wire.Credential]
		b.read("/v1/credentials?user=corp%23alice", &list)
		if len(list.Items) != 1 || list.Items[0].ID != alices {
			t.Fatalf("credentials = %+v, want only alice's", list.Items)
		}
		return list.Items[0]
	}
	revoke := func(more string) answer {
		return b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"credential","id":"`+alices+`"`+more+`}`)
	}
	b.wants(revoke(""), http.StatusCreated, "committed")
	if c := item(); c.Unrevoked != 0 {
		t.Errorf("credential = %+v, want no unrevoked tokens", c)
	}
	b.connect("second")
	if c := item(); c.Unrevoked != 1 || c.WaitsFor != alices {
		t.Errorf("credential after a new connection = %+v, want one unrevoked token that waits for it", c)
	}
	b.wants(b.do(wire.RoleOperator, "DELETE", "/v1/upstreams/u", ""), http.StatusNoContent, "")
	b.cluster.catchUp = func() {}
	b.wants(revoke(""), http.StatusNotFound, "there is no such credential")
	b.wants(revoke(`,"now":true`), http.StatusCreated, "remaining tokens of credential")
	for d := range b.store.Read().PendingTokenRevocations() {
		if !d.Now {
			t.Errorf("the token revocation %s is still deferred", d.ID)
		}
	}
	b.wants(
		b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"agent","id":"A","now":true}`), http.StatusUnprocessableEntity,
		"now applies only to credentials",
	)
}
