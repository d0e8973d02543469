package gateway

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestFailuresAfterParsingAreJSONRPCErrorsWithStatus200(t *testing.T) {
	failTransport := func(err error) func(*server, *caller) {
		return func(s *server, _ *caller) { s.transportError.Store(&err) }
	}
	failPeer := func(peer func(*http.Request) (*http.Response, error)) func(*server, *caller) {
		return func(_ *server, c *caller) {
			c.peer = peer
			c.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		}
	}
	for _, test := range []struct {
		name       string
		cause      func(*server, *caller)
		code       string
		mayHaveRun bool
		// outcome is the expected status in the call's outcome audit record. It is empty if the call fails too early to get such a record.
		outcome string
	}{
		{"connection refused", func(s *server, _ *caller) { s.down.Store(true) }, "1003", false, "upstream_error"},
		{
			"TLS handshake refused", failTransport(&net.OpError{Op: "remote error", Err: errors.New("tls: certificate required")}),
			"1003", false, "upstream_error",
		},
		{"connection lost", failTransport(io.ErrUnexpectedEOF), "1003", true, "upstream_error"},
		{"timeout", failTransport(os.ErrDeadlineExceeded), "1003", true, "upstream_error"},
		{"no node in the region", failPeer(nil), "1003", false, ""},
		{
			"region unreachable", failPeer(func(*http.Request) (*http.Response, error) { return nil, &transport.PeerDialError{Cause: io.EOF} }),
			"1003", false, "",
		},
		{"other node unavailable", failPeer(func(*http.Request) (*http.Response, error) {
			header := http.Header{"Content-Type": {"application/problem+json"}}
			return &http.Response{StatusCode: http.StatusServiceUnavailable, Header: header, Body: http.NoBody}, nil
		}), "1002", false, ""},
		{"stopped before forwarding", func(s *server, c *caller) {
			failPeer(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })(s, c)
			c.upstream, c.session = "u", ""
			c.revoke(raftfsm.RevokeEverything, raftfsm.Everything)
		}, "1001", false, ""},
		{"other node lost", failPeer(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF }), "1003", true, ""},
		{"forbidden", func(_ *server, c *caller) {
			c.policy("no", `forbid (principal, action, resource == Tool::"u/t");`)
		}, "1001", false, ""},
		{"limited", func(_ *server, c *caller) {
			c.edit(func(u *raftfsm.Upstream) { u.ToolLimits = map[string]raftfsm.Limits{"t": {PerMinute: 1}} })
			c.ask("tools/call", `"name":"`+map[string]string{"u": "t", "": "u__t"}[c.upstream]+`"`)
		}, "1005", false, "ok"},
		{"forwarded header too long", func(_ *server, c *caller) {
			c.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
			c.session, c.tenant = "", strings.Repeat("x", 2000)
		}, "-32600", false, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				test.cause(s, &c)
				mayHaveRun := "may have run"
				if !test.mayHaveRun {
					mayHaveRun = "!" + mayHaveRun
				}
				c.call("t").wantsStatus(http.StatusOK).wants(`"code":`+test.code, mayHaveRun)
				got := ""
				for _, record := range c.recorded(auditrecord.KindOutcome, "tools/call") {
					got += record.Status
				}
				if got != test.outcome {
					t.Errorf("the audited outcome is %q, want %q", got, test.outcome)
				}
			})
		})
	}
}

func TestCallsListsAndStreamsAreForwardedToTheUpstreamsRegion(t *testing.T) {
	for _, endpoint := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{modern: true}), r.agent("A", endpoint)
			r.moveToAnotherRegion()
			c.call("t").wants(`"result"`)
			c.ask("tools/list", "").wants("inputSchema")
			stream := c.listen()
			s.pages = map[string]string{"": `"tools":[]`}
			s.send("", toolsChanged)
			stream.wants("list_changed")
			r.revoke(raftfsm.RevokeAgent, "A")
			stream.wants("revoked")
		})
	}
}

// moveToAnotherRegion restricts the upstream "u" to the region "far", and starts a second gateway there. The first gateway must then
// forward requests for "u" to it.
func (r *rig) moveToAnotherRegion() {
	r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
	cfg := r.config
	r.admit("far", raftfsm.RoleVoter, "far")
	cfg.Node = "far"
	cfg.Ledger = r.newLedger("far")
	cfg.Peers = inRegion{r}
	cfg.Hosts = inRegion{r}
	far, mux := New(cfg), http.NewServeMux()
	go far.Run(r.t.Context())
	r.t.Cleanup(far.Close)
	for _, pattern := range []string{"/mcp/", "/mcp/{upstream}", "/mcp/sets/{set}"} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, request *http.Request) {
			far.ServeForwarded(w, request.WithContext(withRoundTrip(request.Context(), distant)), "")
		})
	}
	r.peer = func(request *http.Request) (*http.Response, error) { return roundTrip(mux, request), nil }
}

// inRegion is a stub for the node in the upstream's region, which serves forwarded calls. Its AllowsHost always returns false, to prove
// that the Host header of a forwarded call is not checked.
type inRegion struct{ *rig }

func (inRegion) NodesFor(*raftfsm.Upstream) ([]string, error) { return nil, nil }

func (inRegion) AllowsHost(string) bool { return false }

// Keep-alives are needed because proxies close connections on which no data arrives.
func TestSlowCallBecomesAStreamWithKeepAlives(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		call := c.call("waiting")
		time.Sleep(30 * time.Second)
		call.wantsStatus(http.StatusOK).wants(": keep-alive")
		s.send("running", "done")
		call.wants("data: ", `"done"`)
	})
}

func TestCredentialIsConcealedInErrorsAndAuditRecords(t *testing.T) {
	for name, echo := range map[string]func(*server){
		"malformed response": func(s *server) { s.transportError.Store(new(errors.New("malformed HTTP response " + upstreamKey))) },
		"redirect":           func(s *server) { s.redirect.Store(new("/" + upstreamKey)) },
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				echo(s)
				c.call("t").wants(`"code":1003`, "!"+upstreamKey)
				records := c.recorded(auditrecord.KindOutcome, "tools/call")
				if len(records) != 1 || !strings.Contains(records[0].Error, strings.Repeat("*", len(upstreamKey))) {
					t.Errorf("the audit log has %+v, want one error with the key masked", records)
				}
			})
		})
	}
}
