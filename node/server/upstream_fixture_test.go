package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newTaskUpstream starts an upstream of MCP 2026-07-28 that answers a tool call with a task, whose result is fetched later.
func newTaskUpstream(t *testing.T) *scriptedUpstream {
	const state = `"taskId":"t-1","createdAt":"2026-12-17T10:00:00Z","lastUpdatedAt":"2026-12-17T10:00:00Z","ttlMs":null`
	const ended = state + `,"status":"completed","result":{"content":[{"type":"text","text":"ada@example.com"}]}`
	return newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "server/discover":
			reply(w, s, `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{},`+
				`"extensions":{"io.modelcontextprotocol/tasks":{}}}}`)
		case "tools/call":
			reply(w, s, `{"resultType":"task","status":"working",`+state+`}`)
		case "tasks/get":
			reply(w, s, `{"resultType":"complete",`+ended+`}`)
		case "tasks/cancel":
			reply(w, s, `{"resultType":"complete"}`)
		case "subscriptions/listen":
			send := startEventStream(w)
			meta := `"_meta":{"io.modelcontextprotocol/subscriptionId":` + string(s.ID) + `}`
			send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{"taskIds":["t-1"]},` + meta + `}}`)
			send(`{"jsonrpc":"2.0","method":"notifications/tasks","params":{"taskId":"t-2","status":"working",` + meta + `}}`)
			send(`{"jsonrpc":"2.0","method":"notifications/tasks","params":{` + ended + `,` + meta + `}}`)
			<-s.Context().Done()
		default:
			serveSuccess(w, s)
		}
	})
}

// shortTimeout is an upstream's call timeout (spec.timeout) in milliseconds, for tests that wait for a call to time out. It is still long
// enough for normal calls on a busy machine.
const shortTimeout = 3000

// putOAuthUpstream configures an upstream whose credential is obtained from a token endpoint, which issues t1, t2 and so on.
func (f *fixture) putOAuthUpstream(name, url string) (issued *atomic.Int32) {
	f.t.Helper()
	issued = new(atomic.Int32)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"access_token":"t%d","token_type":"Bearer","expires_in":3600}`, issued.Add(1)))
	}))
	cleanUp(f.t, endpoint.Close)
	sealed, err := f.cluster.Keys().Named(raftfsm.KeyringControl).Seal(crypto.SecretString("s"), crypto.Binding{
		Kind: "upstream", ID: name, Generation: 1,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: name, URL: url, Grant: raftfsm.GrantClientCredentials, TokenURL: endpoint.URL, ClientID: "c", ClientAuth: raftfsm.ClientSecretBasic,
		ClientSecret: sealed, SecretGeneration: 1,
	}})
	return issued
}

// lossReport is a part of the message that reports a lost session.
const lossReport = "has lost this session"

// upstreamWithoutSessionState is upstream for a server whose lost sessions the gateway replaces silently.
func (f *fixture) upstreamWithoutSessionState(name, url string) {
	f.t.Helper()
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: url, Grant: raftfsm.GrantNone, NoSessionState: true}})
}
