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

func TestStalledUploadIsAborted(t *testing.T) {
	for name, r := range map[string]*http.Request{
		"HTTP/1.1":                  {ProtoMajor: 1, ContentLength: 100},
		"HTTP/1.1, too large":       {ProtoMajor: 1, ContentLength: 2 * maxBody},
		"HTTP/2":                    {ProtoMajor: 2, ContentLength: 100},
		"HTTP/2, of unknown length": {ProtoMajor: 2, ContentLength: -1},
		"HTTP/3":                    {ProtoMajor: 3, ContentLength: 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			defer here.Close()
			go func() { _, _ = io.WriteString(there, "{") }()
			var u Upload
			r.Body = here
			began := time.Now()
			_, err := u.read(wire{here}, r, budget.New(0).Payer("agent", ""), openGate{})
			if took := time.Since(began); err == nil || took != bodyReadTimeout {
				t.Errorf("%s: got error %v after %s, want an error after %s", name, err, took, bodyReadTimeout)
			}
		})
	}
}

func TestReadDeadlineIsClearedAfterTheRequestBodyIsRead(t *testing.T) {
	for _, version := range []int{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			defer here.Close()
			go func() { _, _ = io.WriteString(there, "{}next") }()
			var u Upload
			r := &http.Request{ProtoMajor: version, ContentLength: 2, Body: io.NopCloser(io.LimitReader(here, 2))}
			if _, err := u.read(wire{here}, r, budget.New(0).Payer("agent", ""), openGate{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * bodyReadTimeout)
			if _, err := here.Read(make([]byte, 1)); err != nil {
				t.Errorf("HTTP/%d: a later read failed: %v", version, err)
			}
		})
	}
}
