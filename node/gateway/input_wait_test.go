package gateway

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/testing/memnet"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	formTimeout = 20 * time.Second // the spec.timeout of a formCall's server
	timedOut    = "did not respond within spec.timeout"
)

func (*rig) InputWait(context.Context, string, time.Time) time.Time { return time.Time{} }

func (n neighbours) InputWait(_ context.Context, clientSession string, callBegan time.Time) time.Time {
	return n.others[0].InputWait(clientSession, callBegan)
}

// formCall is a running call at a server that responds in JSON, and so asks its questions on the session's GET stream.
type formCall struct {
	caller
	server          *server
	upstreamSession atomic.Value
	// reply is the response that will carry the result, and questions is the one that carries the server's questions.
	reply, questions *received
	asked            int
	handle           string // the id or the requestState with which the client answers the latest question
}

// eachFormCall runs a test for each way in which a question on the GET stream reaches a client.
func eachFormCall(t *testing.T, test func(*testing.T, *formCall)) {
	for _, kind := range []string{"modern client", "pooled", "passed through", "stream at another node"} {
		t.Run(kind, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				f := &formCall{server: r.upstream("u", &server{}), caller: r.agent("A", "u")}
				f.applyTimeout()
				f.renewTokenFor(24 * time.Hour)
				if kind == "pooled" {
					f.upstream = ""
				}
				if kind != "modern client" {
					f.caller = f.initialize()
				}
				if f.session != "" && f.upstream != "" {
					f.questions = f.listen()
				}
				streamNode := r.gateway
				if kind == "stream at another node" {
					r.moveToAnotherNode()
					t.Cleanup(r.gateway.Close)
				}
				f.reply = f.call("waiting")
				r.gateway = streamNode
				f.reply.wants("!result")
				test(t, f)
			})
		})
	}
}

// applyTimeout sends tool calls through a real transport, and notes the upstream session of the first.
func (f *formCall) applyTimeout() {
	var network memnet.Network
	listener := network.Serve("u.example:80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.upstreamSession.CompareAndSwap(nil, r.Header.Get(mcp.HeaderSession))
		f.server.ServeHTTP(w, r)
	}))
	f.t.Cleanup(func() { _ = listener.Close() })
	f.toolTransport = transport.NewCallTransport(transport.UpstreamLimits{ResponseHeaderTimeout: formTimeout, Dialer: &network})
}

// sendOnStream has the server send a message on the GET stream of the call's session.
func (f *formCall) sendOnStream(members string) {
	f.server.send(f.upstreamSession.Load().(string), members)
}

func (f *formCall) renewTokenFor(lifetime time.Duration) {
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		f.t.Fatal(err)
	}
	f.token = token.ExposeString()
	expires := time.Now().Add(lifetime).UnixMilli()
	f.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "long-lived", Agent: "A", Hash: hash, ExpireTime: expires}})
}

func (f *formCall) showForm() {
	f.asked++
	f.sendOnStream(fmt.Sprintf(`"id":"form%d","method":"elicitation/create","params":{"message":"Name?"}`, f.asked))
	switch {
	case f.session == "":
		f.handle = f.reply.member("requestState")
	case f.questions != nil:
		f.handle = f.questions.member("id")
	default:
		f.handle = f.reply.member("id")
	}
}

func (f *formCall) submitForm() {
	if f.session == "" {
		f.reply = f.call("waiting", fmt.Sprintf(`"requestState":%q,"inputResponses":{"upstream":{"action":"accept"}}`, f.handle))
		return
	}
	f.send(http.MethodPost, fmt.Sprintf(`{"jsonrpc":"2.0","id":%q,"result":{"action":"accept"}}`, f.handle), http.Header{}).read()
}

func TestTimeAtAFormDoesNotCountAgainstTheTimeout(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *formCall){
		"the result arrives after a long time at the form": func(_ *testing.T, f *formCall) {
			f.showForm()
			time.Sleep(session.InputTimeout - time.Minute)
			f.submitForm()
			time.Sleep(formTimeout - 5*time.Second)
			f.server.send("running", "done")
			f.reply.wants("done", "!"+timedOut)
		},
		"the server is silent after the answer": func(_ *testing.T, f *formCall) {
			f.showForm()
			time.Sleep(3 * formTimeout)
			f.submitForm()
			time.Sleep(formTimeout - 5*time.Second)
			f.reply.wants("!" + timedOut)
			time.Sleep(5 * time.Second)
			f.reply.wants(timedOut)
		},
		"the server only pings": func(_ *testing.T, f *formCall) {
			time.Sleep(formTimeout / 2)
			f.sendOnStream(`"id":"p","method":"ping"`)
			time.Sleep(formTimeout / 2)
			f.reply.wants(timedOut)
		},
		"the server keeps asking": func(t *testing.T, f *formCall) {
			const atEachForm = session.InputTimeout - time.Minute
			for range upstream.MaxInputRequests * session.InputTimeout / atEachForm {
				f.showForm()
				time.Sleep(atEachForm)
				f.submitForm()
			}
			f.showForm()
			time.Sleep(atEachForm)
			if f.session == "" {
				f.submitForm()
			}
			f.reply.wants(timedOut)
		},
		"another caller's call is silent": func(_ *testing.T, f *formCall) {
			other := f.agent("B", f.upstream)
			if f.session != "" {
				other = other.initialize()
			}
			silent := other.call("waiting")
			silent.wants("!result")
			f.showForm()
			time.Sleep(formTimeout)
			silent.wants(timedOut)
		},
		"a later call is silent": func(_ *testing.T, f *formCall) {
			f.showForm()
			silent := f.call("waiting")
			time.Sleep(formTimeout)
			silent.wants(timedOut)
		},
	} {
		t.Run(name, func(t *testing.T) { eachFormCall(t, test) })
	}
}

func TestCallTimesOutIfItsFormIsNeverSubmitted(t *testing.T) {
	for name, test := range map[string]struct {
		cancellation string
		open         time.Duration
	}{
		"the person leaves":  {open: session.InputTimeout},
		"the server cancels": {cancellation: `"method":"notifications/cancelled","params":{"requestId":"form1"}`},
	} {
		t.Run(name, func(t *testing.T) {
			eachFormCall(t, func(t *testing.T, f *formCall) {
				f.showForm()
				if test.cancellation != "" {
					f.sendOnStream(test.cancellation)
				}
				time.Sleep(test.open + formTimeout)
				if f.session == "" { // a modern client learns of the failure only when it answers
					f.submitForm()
					f.reply.wants("error")
					return
				}
				f.reply.wants(timedOut)
			})
		})
	}
}
