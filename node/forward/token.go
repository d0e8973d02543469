package forward

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
)

// tokenRepeatWindow is how long after its arrival a token request may be repeated. It is shorter than the grace period of a refresh token.
const tokenRepeatWindow = 20 * time.Second

// LocalTokens answers token requests without the leader.
type LocalTokens struct {
	// Serve has written nothing if it reports false.
	Serve func(http.ResponseWriter, *http.Request) (isServed bool)
	// MayBeginSoon reports whether Serve will work if the leader stays away for a little longer.
	MayBeginSoon func() bool
}

// serveToken answers a token request. The leader's token is the better one, because every node accepts it. A stale node nevertheless tries
// a local token first, because the search for a leader takes longer than some clients wait.
func (p *Pages) serveToken(w http.ResponseWriter, r *http.Request, body []byte) {
	isStale := p.peers.cluster.Freshness().Check() != nil
	if isStale && p.localTokens.Serve(w, withBody(r, body)) {
		return
	}
	send := func() (*http.Response, error) { return p.askLeaderForToken(r, body) }
	resp, err := repeatThroughElection(r.Context(), send, p.localTokens.MayBeginSoon)
	if err == nil {
		defer resp.Body.Close()
		relay(w, resp)
		return
	}
	if isStale || !p.localTokens.Serve(w, withBody(r, body)) {
		p.fail(w, r, err)
	}
}

// repeatThroughElection calls send again while a change of leader interrupts it, because some clients delete their sign-in at any error
// from the token endpoint. The repetition is what the client itself would have to do: a refresh token is accepted again, and the tokens
// for a spent code are lost either way.
//
// A node can give up on the leader some seconds before it counts as cut off. The attempts go on meanwhile, if keepsTrying says so.
func repeatThroughElection(ctx context.Context, send func() (*http.Response, error), keepsTrying func() bool) (*http.Response, error) {
	deadline := time.Now().Add(tokenRepeatWindow)
	backoff := retry.Backoff{Min: leaderRetryDelay, Max: time.Second}
	for isRepeat := false; ; isRepeat = true {
		resp, err := send()
		switch {
		case errors.Is(err, cluster.ErrUnknownOutcome), err != nil && keepsTrying():
		case err != nil:
			return nil, err
		case resp.Header.Get(authserver.HeaderLeaderLost) != "":
			_ = resp.Body.Close()
		case isRepeat && resp.StatusCode != http.StatusOK:
			// The first attempt may have spent a client assertion. The client must not take that refusal for the end of its sign-in.
			_ = resp.Body.Close()
			return nil, cluster.ErrUnknownOutcome
		default:
			return resp, nil
		}
		if time.Now().After(deadline) || backoff.Wait(ctx) != nil {
			return nil, cluster.ErrUnknownOutcome
		}
	}
}

// askLeaderForToken returns the leader's response to a token request, also if this node is the leader.
func (p *Pages) askLeaderForToken(r *http.Request, body []byte) (*http.Response, error) {
	resp, err := p.forward(r, body)
	if !errors.Is(err, cluster.ErrLeadsNow) {
		return resp, err
	}
	held := &heldResponse{header: http.Header{}, status: http.StatusOK}
	p.handler.ServeHTTP(held, withBody(r, body))
	return &http.Response{StatusCode: held.status, Header: held.header, Body: io.NopCloser(&held.body)}, nil
}

// heldResponse keeps a response in memory until it is clear that the caller should get it.
type heldResponse struct {
	header http.Header
	status int
	body   bytes.Buffer
}

// Header implements http.ResponseWriter.
func (h *heldResponse) Header() http.Header { return h.header }

// WriteHeader implements http.ResponseWriter.
func (h *heldResponse) WriteHeader(status int) { h.status = status }

// Write implements http.ResponseWriter.
func (h *heldResponse) Write(p []byte) (int, error) { return h.body.Write(p) }
