package gateway

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestDurationOfARefusedCallIsRecorded(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.credentialFails.Store(true)
		r.credentialGate.lock()
		call := c.call("t")
		time.Sleep(time.Second)
		r.credentialGate.unlock()
		call.wants("error")
		if got := r.recorded(auditrecord.KindUse, "tools/call")[0]; got.Decision != auditrecord.Denied || got.Took() != time.Second {
			t.Errorf("the call was %s after %s, want denied after 1s", got.Decision, got.Took())
		}
	})
}
