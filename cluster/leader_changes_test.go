package cluster

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// A request that was forwarded to a leader that then crashes must be sent to the new leader at once, without first timing out.
func TestForwardedRequestsAreRetriedAsSoonAsANewLeaderIsElected_Long(t *testing.T) {
	const soon = 500 * time.Millisecond
	for name, ask := range map[string]func(*simNode) error{
		"write": func(n *simNode) error {
			resp, err := n.Forward(testContext(n.s.t), http.MethodPost, "/test/write", http.Header{}, nil)
			if errors.Is(err, ErrLeadsNow) {
				return nil
			}
			if err == nil {
				err = resp.Body.Close()
			}
			return err
		},
		"proof of freshness": func(n *simNode) error {
			_, err := n.ReadIndex(testContext(n.s.t))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(3, 1)
				first := s.leader()
				for _, v := range voters {
					v.Handle(rpc.ForMembers("POST /test/write", 1<<10, rpc.Unlimited()), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
						if !v.Leads() {
							w.WriteHeader(http.StatusMisdirectedRequest)
							return
						}
						_, _ = io.WriteString(w, v.id)
					}))
				}
				s.wires.isolate(first.id)
				var asking sync.WaitGroup
				answered := make(chan time.Time, len(voters)+len(edges))
				for _, n := range append(voters, edges...) {
					if n == first {
						continue
					}
					asking.Go(func() {
						if err := ask(n); err != nil {
							t.Errorf("%s: the request failed: %v", n.id, err)
						}
						answered <- time.Now()
					})
				}
				s.newLeader(first)
				elected := time.Now()
				asking.Wait()
				close(answered)
				for at := range answered {
					if late := at.Sub(elected); late > soon {
						t.Errorf("the response came %s after the election of a new leader, want at most %s", late, soon)
					}
				}
				s.wires.heal()
			})
		})
	}
}
