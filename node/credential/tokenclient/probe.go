package tokenclient

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

// probeGrantType is the grant type of probes. No server supports it, and the name explains the requests in a server's log.
const probeGrantType = "urn:sallyport:probe"

// probeCode is an authorization code that no server has issued. An endpoint that ignores grant_type and checks only the parameters that
// are present would otherwise find nothing to refuse, and might issue tokens that replace the gateway's. An invented refresh token would
// not do, because a server could take it for the reuse of an old one.
const probeCode = "sallyport-health-check"

// Probe checks that a token endpoint works, with a request that a working server rejects with an OAuth error. Every error is an *Error.
//
// The request has no token and names no client, so it cannot spend a token, trigger reuse detection or lock a client out. It therefore
// misses failures that lie behind request validation, such as an unreachable database.
func (c *Client) Probe(ctx context.Context, p provider.Profile, tokenURL string) error {
	form := url.Values{"grant_type": {probeGrantType}, "code": {probeCode}}
	_, err := c.Do(ctx, Request{Endpoint: cmp.Or(p.RefreshURL, tokenURL), Profile: p, Form: form})
	var e *Error
	if !errors.As(err, &e) || e.Temporary() {
		return err
	}
	// Some frameworks reject such a request before the OAuth code sees it, and send no OAuth error. FastAPI, for example, responds with 422
	// to a form that lacks a required field.
	rejections := []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusUnprocessableEntity}
	if e.Outcome == Refused || slices.Contains(rejections, e.Status) {
		return nil
	}
	return err
}

// IsInconclusive reports whether a probe that failed with e may have met a working server. Some servers and firewalls respond to a request
// without a client with a redirect to their login page, 403 or 500.
func (e *Error) IsInconclusive() bool {
	return e.Status == http.StatusInternalServerError || e.Status/100 == 3 || (e.Status/100 == 4 && !e.Temporary())
}

// IsOAuthAnswer reports whether the server sent an OAuth error that is not temporary. Proxies send JSON with a member "error" too, so an
// unknown code counts only with a status of RFC 6749 section 5.2.
func (e *Error) IsOAuthAnswer() bool {
	hasOAuthStatus := e.Status == http.StatusBadRequest || e.Status == http.StatusUnauthorized
	return e.Outcome == Refused && !e.Temporary() && (e.Code != "" || hasOAuthStatus)
}

// Temporary reports whether a refusal is due to the server's condition, not to the request.
func (e *Error) Temporary() bool {
	return e.Verdict == provider.RefusedEarly || e.Code == "temporarily_unavailable" || e.Code == "server_error" || e.Code == "slow_down"
}
