package refresh

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestQueuesStayBoundedWhileAuthorizationServersAreAddedAndRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Endpoint: newServer()}, "process")
		defer r.Close()
		credentialAt := func(host string) *raftfsm.Credential {
			return &raftfsm.Credential{Grant: raftfsm.GrantAuthorizationCode, Issuer: "https://" + host, TokenURL: "https://" + host + "/token"}
		}
		staying, waiting := r.queueFor(credentialAt("staying.example")), r.queueFor(credentialAt("waiting.example"))
		waiting.isDraining = true
		for i := range 20 {
			time.Sleep(queueIdleLifetime + time.Minute)
			r.queueFor(credentialAt("staying.example"))
			r.queueFor(credentialAt(fmt.Sprint("passing", i, ".example")))
		}
		if len(r.queues) != 3 || len(r.limiters) != 3 || len(r.breakers) != 3 {
			t.Errorf("%d queues, %d limiters and %d breakers are kept, want 3 of each", len(r.queues), len(r.limiters), len(r.breakers))
		}
		for _, q := range []*queue{staying, waiting} {
			if r.queues[q.key] != q || r.breakers[q.key.tokenURL] != q.breaker || r.limiters[q.key.rateLimitKey] != q.limiter {
				t.Errorf("the queue, breaker or limiter of %s was replaced, want it kept", q.key.tokenURL)
			}
		}
	})
}
