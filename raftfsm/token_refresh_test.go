package raftfsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// rotation plays an OAuth client of the user ann that redeems refresh tokens. Tokens are numbered from 0 in the order of their issue.
type rotation struct {
	*replica
	now             int64
	issued          int
	keepsSuccessors bool
}

func newRotation(t testing.TB) *rotation { return &rotation{replica: fuzzed(t), now: 100} }

func numberedHash(token int) []byte {
	sum := hashOf(1)
	if token > 0 {
		sum = sha256.Sum256(fmt.Append(nil, "refresh token ", token))
	}
	return sum[:]
}

// present redeems a refresh token, and returns the number of its replacement.
func (r *rotation) present(token int) (int, error) {
	r.issued++
	return r.issued, r.do(&RotateRefreshToken{
		Time: r.now, Authorization: "au-ann", Old: numberedHash(token), New: numberedHash(r.issued), ExpireTime: 1 << 50,
		Family: []byte("family"), AllowsRetry: true, KeepsSuccessors: r.keepsSuccessors,
	})
}

func (r *rotation) stored() int {
	a, _ := r.Read().Authorization("au-ann")
	return len(a.RefreshTokens)
}

func TestSpentRefreshTokensAreAcceptedOnlyAsRetries(t *testing.T) {
	const late = refreshGrace + 10
	type step struct {
		after int64 // milliseconds since the previous step
		token int
	}
	for name, c := range map[string]struct {
		steps []step
		last  error
	}{
		"a lost response":                       {[]step{{0, 0}, {late, 0}, {late, 2}}, nil},
		"several lost responses":                {[]step{{0, 0}, {late, 0}, {late, 0}, {late, 3}}, nil},
		"parallel retries":                      {[]step{{0, 0}, {late, 0}, {1, 0}, {1, 0}, {late, 2}}, nil},
		"the successor has been used":           {[]step{{0, 0}, {0, 1}, {late, 0}}, ErrUsed},
		"it was used by a leader with old time": {[]step{{0, 0}, {-50, 1}, {2 * late, 0}}, ErrUsed},
		"a second successor has been used":      {[]step{{0, 0}, {0, 0}, {late, 2}, {late, 0}}, ErrUsed},
		"a dropped successor":                   {[]step{{0, 0}, {late, 0}, {0, 1}}, ErrUsed},
		"the retry's successor has been used":   {[]step{{0, 0}, {late, 0}, {0, 2}, {late, 0}}, ErrUsed},
		"two processes go on separately":        {[]step{{0, 0}, {0, 0}, {late, 1}, {late, 3}, {late, 2}}, nil},
		"a slow call within the grace period":   {[]step{{0, 0}, {0, 1}, {refreshGrace, 0}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRotation(t)
			for i, s := range c.steps {
				var want error
				if i == len(c.steps)-1 {
					want = c.last
				}
				r.now += s.after
				if _, err := r.present(s.token); !errors.Is(err, want) {
					t.Fatalf("step %d, with token %d: %v, want %v", i+1, s.token, err, want)
				}
			}
		})
	}
}

func TestRetryingARefreshCanLeaveBothNewRefreshTokensValid(t *testing.T) {
	r := newRotation(t)
	r.keepsSuccessors = true
	for i, step := range []struct {
		token int
		want  error
	}{{0, nil}, {0, nil}, {1, nil}, {2, nil}, {0, ErrUsed}} {
		if _, err := r.present(step.token); !errors.Is(err, step.want) {
			t.Fatalf("step %d, with token %d: %v, want %v", i+1, step.token, err, step.want)
		}
		r.now += 2 * refreshGrace
	}
}

func TestClientStaysSignedInDespiteBurstsOfRefreshesAndLostResponses_Long(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		r, held := newRotation(t), 0
		for range rapid.IntRange(1, 6).Draw(rt, "bursts") {
			var responses []int
			for range rapid.SampledFrom([]int{1, 1, 2, 2, 17, 20, maxBurstTokens + 20}).Draw(rt, "parallel refreshes") {
				next, err := r.present(held)
				if err != nil || r.stored() > maxBurstTokens {
					rt.Fatalf("refresh %d of a burst: %v with %d tokens stored, want success", len(responses)+1, err, r.stored())
				}
				responses = append(responses, next)
			}
			if !rapid.Bool().Draw(rt, "responses are lost") {
				held = rapid.SampledFrom(responses[max(0, len(responses)-maxBurstTokens/2):]).Draw(rt, "kept token")
			}
			r.now += rapid.SampledFrom([]int64{1000, 2 * refreshGrace, 1e9}).Draw(rt, "pause")
		}
		r.now += 2 * refreshGrace
		if _, err := r.present(held); err != nil || r.stored() > maxRefreshTokens {
			rt.Fatalf("a later refresh: %v with %d tokens stored, want success with at most %d", err, r.stored(), maxRefreshTokens)
		}
	})
}
