package gateway

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const distant, nearby = 80 * time.Millisecond, time.Millisecond

func withRoundTrip(ctx context.Context, roundTrip time.Duration) context.Context {
	return transport.WithLink(ctx, func() transport.Link { return transport.Link{RoundTrip: roundTrip} })
}

// The method at returns a copy of the client that appears to have the given round-trip time, and sends the given Accept-Encoding header.
func (c caller) at(roundTrip time.Duration, accepted string) caller {
	c.prepare = func(r *http.Request) {
		r.Header.Set("Accept-Encoding", accepted)
		*r = *r.WithContext(withRoundTrip(r.Context(), roundTrip))
	}
	return c
}

// congested returns a copy of the client that accepts gzip, and to which the node can send only rate bytes a second.
func (c caller) congested(rate int64) caller {
	link := transport.Link{RoundTrip: distant, CongestedRate: rate}
	c.prepare = func(r *http.Request) {
		r.Header.Set("Accept-Encoding", "gzip")
		*r = *r.WithContext(transport.WithLink(r.Context(), func() transport.Link { return link }))
	}
	return c
}

// unzip decompresses a gzip response. If the response is incomplete, it returns the text so far along with the error.
func unzip(wire string) (string, error) {
	r, err := gzip.NewReader(strings.NewReader(wire))
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(r)
	return string(text), err
}

// decoded reads and decodes a whole response. It fails the test unless the use of gzip matches isGzip.
func (a *received) decoded(isGzip bool) (text string, wireSize int) {
	a.t.Helper()
	wire := a.read()
	if got := a.header.Get("Content-Encoding"); got == "gzip" != isGzip {
		a.t.Fatalf("Content-Encoding is %q, want gzip: %t", got, isGzip)
	} else if !isGzip {
		return wire, len(wire)
	}
	text, err := unzip(wire)
	if err != nil {
		a.t.Fatalf("decompress the response: %v", err)
	}
	return text, len(wire)
}

func textResult(text string) string { return `"content":[{"type":"text","text":"` + text + `"}]` }

func TestLargeResultsAreCompressedAfterMaskingAndRedaction(t *testing.T) {
	for _, isForwarded := range []bool{false, true} {
		eachWay(t, func(t *testing.T, s *server, c caller) {
			if isForwarded {
				c.moveToAnotherRegion()
				forward := c.peer
				c.peer = func(r *http.Request) (*http.Response, error) {
					resp, err := forward(r)
					if r.Header.Get("Accept-Encoding") == "gzip" && resp.Header.Get("Content-Encoding") != "gzip" {
						t.Error("the other node has not compressed its response")
					}
					return resp, err
				}
				if c.session != "" {
					c.session = ""
					c = c.initialize()
				}
			}
			for _, email := range []string{"ada@corp.example", "[email]"} {
				for _, mediaType := range []string{"application/json", "text/event-stream"} {
					for _, size := range []int{10_000, 150_000} {
						padding := strings.Repeat("pad ", size/4)
						replyInPieces(s, mediaType, textResult(padding+upstreamKey+" ada@corp.example"), 3000)
						got, wireSize := c.at(distant, "gzip").call("t").decoded(true)
						if want := textResult(padding + strings.Repeat("*", len(upstreamKey)) + " " + email); !strings.Contains(got, want) {
							t.Errorf("%s: the result ends in %q, want %q", mediaType, got[max(0, len(got)-80):], want[size:])
						}
						if wireSize > size/10 {
							t.Errorf("%s: %d bytes became %d, want a tenth at most", mediaType, size, wireSize)
						}
					}
				}
				c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "pii", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
			}
		})
	}
}

func TestCompressionDependsOnLatencySizeAcceptEncodingAndSettings(t *testing.T) {
	const large, small = 20_000, 4000
	for name, test := range map[string]struct {
		roundTrip         time.Duration
		accepted, setting string
		size              int
		isUpstreamOff     bool
		want              bool
	}{
		"distant":            {roundTrip: distant, accepted: "br, gzip", size: large, want: true},
		"nearby":             {roundTrip: nearby, accepted: "gzip", size: large},
		"unknown distance":   {accepted: "gzip", size: large},
		"small":              {roundTrip: distant, accepted: "gzip", size: small},
		"not accepted":       {roundTrip: distant, accepted: "gzip;q=0, br", size: large},
		"always":             {accepted: "gzip", setting: config.CompressionAlways, size: large, want: true},
		"always, unaccepted": {accepted: "identity", setting: config.CompressionAlways, size: large},
		"off at the node":    {roundTrip: distant, accepted: "gzip", setting: config.CompressionOff, size: large},
		"off at upstream":    {roundTrip: distant, accepted: "gzip", setting: config.CompressionAlways, size: large, isUpstreamOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				text := strings.Repeat("x", test.size)
				s := r.upstream("u", &server{modern: true, pages: map[string]string{
					"": `"tools":[{"name":"t","description":"` + text + `","inputSchema":{"type":"object"}}]`,
				}})
				replyInPieces(s, "application/json", textResult(text), 1<<20)
				r.edit(func(u *raftfsm.Upstream) { u.NoCompression = test.isUpstreamOff })
				r.gateway.cfg.Compression = test.setting
				for _, endpoint := range []string{"u", ""} {
					c := r.agent("A", endpoint).at(test.roundTrip, test.accepted)
					for _, response := range []*received{c.call("t"), c.ask("tools/list", "")} {
						if got, _ := response.decoded(test.want); !strings.Contains(got, text) {
							t.Errorf("received %.200q at /mcp/%s, want the upstream's text", got, endpoint)
						}
					}
				}
			})
		})
	}
}

func TestOnlySlowLinksGetThoroughCompression(t *testing.T) {
	const slow, fast = 200_000, 20_000_000
	result := strings.Trim(string(corpus.Result(corpus.Records, 200_000)), "{}")
	_, result, _ = strings.Cut(result, ",") // the server adds the member resultType
	for _, mediaType := range []string{"application/json", "text/event-stream"} {
		withRig(t, func(t *testing.T, r *rig) {
			replyInPieces(r.upstream("u", &server{modern: true}), mediaType, result, 3000)
			c := r.agent("A", "u")
			sizeAt := func(rate int64) int {
				got, wireSize := c.congested(rate).call("t").decoded(true)
				if !strings.Contains(got, result) {
					t.Errorf("%s at %d bytes a second: received %.100q, want the upstream's result", mediaType, rate, got)
				}
				return wireSize
			}
			usual := sizeAt(0)
			if got := sizeAt(fast); got < usual*99/100 {
				t.Errorf("%s: a fast link got %d bytes, want the usual %d", mediaType, got, usual)
			}
			if got := sizeAt(slow); got > usual*88/100 {
				t.Errorf("%s: a slow link got %d bytes, want at most 88%% of %d", mediaType, got, usual)
			}
			r.edit(func(u *raftfsm.Upstream) { u.NoCompression = true })
			c.congested(slow).call("t").decoded(false)
		})
	}
}

func TestEventsOfACompressedStreamAreNotHeldBack(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		if !s.modern && c.session == "" {
			// The test sends a log message. Skip a stateless client of a session-based server, because it gets log messages
			// only if it asks for them.
			return
		}
		call, wire := c.at(distant, "gzip").call("streaming"), ""
		note := strings.Repeat("not a result ", 1000)
		s.send("running", `"method":"notifications/message","params":{"level":"error","data":"`+note+`"}`)
		if wire += call.read(); !strings.Contains(wire, note) {
			t.Errorf("received %.100q, want the notification framed but not compressed", wire)
		}
		if got, _ := unzip(wire); !strings.Contains(got, note) {
			t.Errorf("the client can read %.100q, want the notification", got)
		}
		time.Sleep(20 * time.Second)
		wire += call.read()
		if got, _ := unzip(wire); !strings.HasSuffix(got, ": keep-alive\n\n") {
			t.Error("the client cannot read a keep-alive")
		}
		c.revoke(raftfsm.RevokeAgent, "A")
		if got, err := unzip(wire + call.read()); err != nil || !strings.Contains(got, "revoked") {
			t.Errorf("the stream does not end in order with the revocation (err %v)", err)
		}
	})
}

func TestStreamSharedByManyCallsIsNeverCompressed(t *testing.T) {
	eachWay(t, func(_ *testing.T, _ *server, c caller) {
		c.gateway.cfg.Compression = config.CompressionAlways
		c.at(distant, "gzip").listen().wantsStatus(http.StatusOK).decoded(false)
	})
}

func TestResponseToAnOlderForwardingNodeIsNotCompressed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		replyInPieces(r.upstream("u", &server{modern: true}), "application/json", textResult(strings.Repeat("x", 20_000)), 1<<20)
		r.moveToAnotherRegion()
		forward, coding := r.peer, "no call"
		r.peer = func(request *http.Request) (*http.Response, error) {
			request.Header.Del(pipeline.HeaderAcceptEncoding)
			resp, err := forward(request)
			coding = resp.Header.Get("Content-Encoding")
			return resp, err
		}
		if r.agent("A", "u").at(distant, "gzip").call("t").read(); coding != "" {
			t.Errorf("the forwarding node got the coding %q, want none", coding)
		}
	})
}

// CI also runs this test under the race detector, which can catch the use of a buffer after its return to the pool.
func TestPooledBuffersDoNotLeakBytesBetweenCallers(t *testing.T) {
	result := func(tool string) string {
		var caller, size int
		_, _ = fmt.Sscanf(tool, "t%d-%d", &caller, &size)
		return textResult(strings.Repeat(string(rune('a'+caller)), size) + " ada@corp.example")
	}
	eachWay(t, func(t *testing.T, s *server, first caller) {
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			_, tool, _ := strings.Cut(string(m.Params), `"name":"`)
			one := new(server)
			replyInPieces(one, []string{"application/json", "text/event-stream"}[len(result(tool))%2], result(tool), 5000)
			return one.intercept(w, r, m)
		}
		var callers []caller
		for i := range 6 {
			c := first.agent(fmt.Sprint("A", i), first.upstream)
			if first.session != "" {
				c = c.initialize()
			}
			callers = append(callers, c.at([]time.Duration{distant, nearby}[i%2], "gzip"))
		}
		first.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "pii", Agents: []string{"A0", "A1", "A2"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		for _, size := range []int{70_000, 9000, 69_001, 20_001} {
			first.connectionGate.lock()
			calls := make([]*received, len(callers))
			for i, c := range callers {
				calls[i] = c.call(fmt.Sprintf("t%d-%d", i, size+i))
			}
			first.connectionGate.unlock()
			for i, call := range calls {
				want := result(fmt.Sprintf("t%d-%d", i, size+i))
				if i < 3 {
					want = strings.Replace(want, "ada@corp.example", "[email]", 1)
				}
				if got, _ := call.decoded(i%2 == 0); !strings.Contains(got, want) || len(got) > len(want)+200 {
					t.Errorf("caller %d received %d bytes, want only its own result of %d: %.200q", i, len(got), len(want), got)
				}
			}
		}
	})
}

func TestUpstreamIsAskedForCompressionOnlyIfNoStreamedEventsAreExpected(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		var asked atomic.Bool
		answer := func(mediaType string) {
			var replies server
			replyInPieces(&replies, mediaType, textResult("done"), 1<<20)
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" {
					asked.Store(r.Header.Get("Accept-Encoding") == "gzip")
				}
				return replies.intercept(w, r, m)
			}
		}
		call := func(what string, want bool, params ...string) {
			t.Helper()
			if c.call("t", params...).wants("done"); asked.Load() != want {
				t.Errorf("%s: asked for gzip: %t, want %t", what, !want, want)
			}
		}
		answer("application/json")
		call("the first call", s.modern)
		call("after a JSON response", true)
		if c.session != "" {
			call("with a progress token", false, `"_meta":{"progressToken":1}`)
		} else if c.upstream != "" {
			body, header := c.request("1", "tools/call", `"name":"t"`)
			body = strings.Replace(body, `"_meta":{`, `"_meta":{"`+mcp.MetaLogLevel+`":"info",`, 1)
			if c.send(http.MethodPost, body, header).wants("done"); asked.Load() {
				t.Error("asked for gzip although the call has a log level")
			}
		}
		answer("text/event-stream")
		c.call("t").wants("done")
		answer("application/json")
		for range 2 {
			call("after an event stream", s.modern)
		}
		if c.session != "" && s.modern {
			c.ask("logging/setLevel", `"level":"info"`).wants(`"result"`)
			call("with a log level in the session", false)
			c.session = "" // Leave the session, so that its log level does not affect the next case.
		}
		c.edit(func(u *raftfsm.Upstream) { u.NoCompression = true })
		for range 2 {
			call("switched off", false)
		}
	})
}
