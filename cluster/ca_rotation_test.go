package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSwitchToTheNextCAIsRefusedDuringTheGracePeriod(t *testing.T) {
	announced := time.Now().Truncate(time.Second)
	ca, err := crypto.NewAuthority("c1", announced)
	if err != nil {
		t.Fatal(err)
	}
	for after, want := range map[time.Duration]error{-time.Hour: ErrRefused, 0: ErrRefused, caGrace - time.Second: ErrRefused, caGrace: nil} {
		if err := checkGrace(&raftfsm.Cluster{NextCA: ca.CertPEM()}, announced.Add(after)); !errors.Is(err, want) {
			t.Errorf("after %s: %v, want %v", after, err, want)
		}
	}
}
