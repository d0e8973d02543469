package gateway

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// twoNodes is a fake Peers that offers two nodes to forward a call to: first "near", whose behaviour the test defines, and then "far".
type twoNodes struct {
	*rig
	near    func(*http.Request) (*http.Response, error)
	avoided []string
}

func (*twoNodes) NodesFor(*raftfsm.Upstream) ([]string, error) { return []string{"near", "far"}, nil }

func (p *twoNodes) Avoid(node string) { p.avoided = append(p.avoided, node) }

func (p *twoNodes) RoundTrip(node string, request *http.Request) (*http.Response, error) {
	if node == "near" {
		return p.near(request)
	}
	return p.peer(request)
}

func TestForwardedCallTriesTheNextNodeOnlyIfItWasNotSent(t *testing.T) {
	for name, test := range map[string]struct {
		near      func(*rig, *server, *http.Request) (*http.Response, error)
		want      string
		wantCalls int
		isAvoided bool
	}{
		"unreachable": {
			near: func(*rig, *server, *http.Request) (*http.Response, error) {
				return nil, &transport.PeerDialError{Peer: "near", Cause: errors.New("timeout")}
			},
			want: "session ", wantCalls: 1, isAvoided: true,
		},
		"stale": {
			near: func(r *rig, _ *server, request *http.Request) (*http.Response, error) {
				r.stale.Store(true)
				defer r.stale.Store(false)
				return r.peer(request)
			},
			want: "session ", wantCalls: 1, isAvoided: true,
		},
		"does not know the token": {
			near: func(*rig, *server, *http.Request) (*http.Response, error) {
				return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: io.NopCloser(strings.NewReader("{}"))}, nil
			},
			want: "session ", wantCalls: 1,
		},
		"connection lost": {
			near: func(*rig, *server, *http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF },
			want: "may have run",
		},
		"the upstream sends the code of a stale node": {
			near: func(r *rig, s *server, request *http.Request) (*http.Response, error) {
				s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, m serverMessage) {
					w.Header().Set("Content-Type", "application/json")
					w.Header().Set("Sallyport-Not-Served", "1")
					w.WriteHeader(http.StatusServiceUnavailable)
					fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":1002,"message":"its own"}}`, m.ID)
				})
				return r.peer(request)
			},
			want: "its own", wantCalls: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{modern: true})
				r.moveToAnotherRegion()
				peers := &twoNodes{rig: r, near: func(request *http.Request) (*http.Response, error) { return test.near(r, s, request) }}
				r.gateway.cfg.Peers = peers
				r.agent("A", "u").call("t").wants(test.want)
				if got := s.count("tools/call"); got != test.wantCalls {
					t.Errorf("the upstream got %d calls, want %d", got, test.wantCalls)
				}
				if got := slices.Contains(peers.avoided, "near"); got != test.isAvoided {
					t.Errorf("the first node is avoided: %t, want %t", got, test.isAvoided)
				}
			})
		})
	}
}

// onCall returns a hook for server.intercept that passes tool calls to the function answer, and leaves other requests to the server.
func onCall(answer func(http.ResponseWriter, *http.Request, serverMessage)) func(http.ResponseWriter, *http.Request, serverMessage) bool {
	return func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		if m.Method == "tools/call" {
			answer(w, r, m)
		}
		return m.Method == "tools/call"
	}
}
