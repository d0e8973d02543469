package upstream

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPoolDropsTheTransportsThatEditsLeaveBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool()
		defer p.Close()
		var edited raftfsm.Upstream
		for range 20 {
			time.Sleep(transportIdleTime)
			edited.TimeoutMillis += 1000
			if _, err := p.transport(&edited); err != nil {
				t.Fatal(err)
			}
		}
		if got := p.transports.Len(); got != 2 {
			t.Errorf("the pool holds %d transports, want those of the last 2 versions", got)
		}
	})
}
