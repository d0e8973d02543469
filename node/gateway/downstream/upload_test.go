package downstream

import (
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
)

type openGate struct{}

func (openGate) AdmitLargeBody() error { return nil }

func TestUploadThatStallsIsBrokenOff(t *testing.T) {
	for name, length := range map[string]int64{"small": 100, "of unknown length": -1, "refused as too large": 2 * maxBody} {
		synctest.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			defer here.Close()
			go func() { _, _ = io.WriteString(there, "{") }()
			var u Upload
			began, r := time.Now(), &http.Request{ProtoMajor: 1, ContentLength: length, Body: here}
			_, err := u.read(wire{here}, r, budget.New(0).Account("agent", ""), openGate{})
			if took := time.Since(began); err == nil || took != bodyReadTimeout {
				t.Errorf("%s: got error %v after %s, want an error after %s", name, err, took, bodyReadTimeout)
			}
		})
	}
}

// net/http reads on during a call over HTTP/1.1, and cancels the call if that read fails.
func TestCompleteUploadLeavesNoDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer here.Close()
		go func() { _, _ = io.WriteString(there, "{}next") }()
		var u Upload
		r := &http.Request{ProtoMajor: 1, ContentLength: 2, Body: io.NopCloser(io.LimitReader(here, 2))}
		if _, err := u.read(wire{here}, r, budget.New(0).Account("agent", ""), openGate{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * bodyReadTimeout)
		if _, err := here.Read(make([]byte, 1)); err != nil {
			t.Errorf("a later read failed: %v", err)
		}
	})
}
