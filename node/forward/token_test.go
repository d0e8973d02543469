package forward

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
)

func TestForwardedOAuthTokenRequestsAreRetriedDuringALeaderElection(t *testing.T) {
	type outcome struct {
		status     int
		leaderLost bool
		err        error
	}
	granted, refused := outcome{status: http.StatusOK}, outcome{status: http.StatusBadRequest}
	unavailable := outcome{status: http.StatusServiceUnavailable}
	deposed := outcome{status: http.StatusServiceUnavailable, leaderLost: true}
	died, leaderless := outcome{err: cluster.ErrUnknownOutcome}, outcome{err: cluster.ErrNoLeader}
	for name, c := range map[string]struct {
		attempts []outcome // the outcome of each attempt; the last one applies to all further attempts
		want     outcome
	}{
		"the leader dies":           {[]outcome{died, granted}, granted},
		"the leader is deposed":     {[]outcome{deposed, deposed, granted}, granted},
		"a refusal":                 {[]outcome{refused, granted}, refused},
		"a failure of another kind": {[]outcome{unavailable, granted}, unavailable},
		"a refusal of the repeat":   {[]outcome{died, refused}, died},
		"no quorum":                 {[]outcome{died, leaderless, granted}, leaderless},
		"endless elections":         {[]outcome{deposed}, died},
	} {
		synctest.Test(t, func(t *testing.T) {
			sent := 0
			resp, err := repeatThroughElection(t.Context(), func() (*http.Response, error) {
				next := c.attempts[min(sent, len(c.attempts)-1)]
				sent++
				if next.err != nil {
					return nil, next.err
				}
				resp := &http.Response{StatusCode: next.status, Header: http.Header{}, Body: http.NoBody}
				if next.leaderLost {
					resp.Header.Set(authserver.HeaderLeaderLost, "true")
				}
				return resp, nil
			}, func() bool { return false })
			if !errors.Is(err, c.want.err) || (err == nil && resp.StatusCode != c.want.status) {
				t.Errorf("%s: response %+v and error %v, want %+v", name, resp, err, c.want)
			}
		})
	}
}

func TestTokenRequestWithoutALeaderWaitsUntilLocalTokensBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cutOff := time.Now().Add(7 * time.Second)
		send := func() (*http.Response, error) { return nil, cluster.ErrNoLeader }
		_, err := repeatThroughElection(t.Context(), send, func() bool { return time.Now().Before(cutOff) })
		if late := time.Since(cutOff); !errors.Is(err, cluster.ErrNoLeader) || late < 0 || late > 2*time.Second {
			t.Errorf("the attempts ended with %v, %s after the node counted as cut off, want ErrNoLeader just after that", err, late)
		}
	})
}
