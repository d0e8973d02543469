package gateway

import (
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// shouldCompress reports whether a large result of req is to be compressed. A stream that stays open is never compressed, because it
// carries the messages of many calls.
func (g *Gateway) shouldCompress(req *pipeline.Request, r *http.Request) bool {
	accepted := r.Header["Accept-Encoding"]
	if req.Client.IsForwarded {
		accepted = r.Header[pipeline.HeaderAcceptEncoding]
	}
	switch {
	case accepted == nil, g.cfg.Compression == config.CompressionOff, !req.WantsResponse(), req.IsStream():
		return false
	case g.cfg.Compression != config.CompressionAlways && transport.LinkOf(r.Context()).RoundTrip < compression.MinRoundTrip:
		return false
	case !compression.IsAccepted(accepted):
		return false
	case req.IsAggregate():
		return !slices.ContainsFunc(g.aggregate.Usable(req), func(u *raftfsm.Upstream) bool { return u.NoCompression })
	}
	return !req.Upstream.NoCompression
}

// compressionEffort spends more CPU time on a connection that loses packets. QUIC's congestion control then sends so slowly that the
// latency of a large result is proportional to its size.
func compressionEffort(r *http.Request) compression.Effort {
	return compression.EffortFor(transport.LinkOf(r.Context()).CongestedRate)
}
