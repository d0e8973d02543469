package transport

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

func needsKernelEstimate(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports round trips of less than a millisecond")
	}
}

func TestRequestContextProvidesTheConnectionsRoundTripTime(t *testing.T) {
	needsKernelEstimate(t)
	server := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		rtt := LinkOf(r.Context()).RoundTrip
		fmt.Fprint(w, 0 < rtt && rtt < patience)
	}, nil)
	forEachProtocol(t, func(t *testing.T, protocol string) { get(t, server.client(t, protocol), server.url, "true") })
}

func TestQUICLinkHasACongestedRateOnlyAfterALoss(t *testing.T) {
	for _, test := range []struct {
		stats quic.ConnectionStats
		want  int64
	}{
		{quic.ConnectionStats{CongestionWindow: 20_000, MinRTT: time.Second / 8}, 0},
		{quic.ConnectionStats{CongestionWindow: 20_000, MinRTT: time.Second / 8, SmoothedRTT: time.Second, PacketsLost: 1}, 160_000},
		{quic.ConnectionStats{CongestionWindow: 20_000, PacketsLost: 1}, 0},
	} {
		if got := quicLink(test.stats).CongestedRate; got != test.want {
			t.Errorf("%+v: the rate is %d, want %d", test.stats, got, test.want)
		}
	}
}

func TestOnlyDistantUpstreamsAreAskedForCompression(t *testing.T) {
	needsKernelEstimate(t)
	handler := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		fmt.Fprint(z, r.Header.Values("Accept-Encoding"))
	}
	secured, pair := startUpstream(t, handler)
	plain := httptest.NewServer(http.HandlerFunc(handler))
	t.Cleanup(plain.Close)
	for _, test := range []struct {
		distantFrom time.Duration
		mayCompress bool
		want        string
	}{{time.Nanosecond, true, "[gzip]"}, {time.Nanosecond, false, "[identity]"}, {time.Hour, true, "[identity]"}} {
		rt := direct(t, UpstreamLimits{RootCAs: pair.pool(t), DistantRoundTrip: test.distantFrom})
		for _, url := range []string{secured.URL, plain.URL} {
			header := http.Header{"Accept-Encoding": {"identity"}}
			resp, err := rt.Do(t.Context(), &Call{Method: http.MethodPost, URL: url, Header: header, MayCompress: test.mayCompress})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(resp.Body); err != nil || string(got) != test.want {
				t.Errorf("%+v: %s was asked for %q (err %v)", test, url, got, err)
			}
			_ = resp.Body.Close()
		}
	}
}
