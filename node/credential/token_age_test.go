package credential

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryGrantKeepsARefusedTokenUntilItsMinimumAge(t *testing.T) {
	for _, grant := range raftfsm.Grants() {
		if _, hasTokens := tokenGrants[grant]; !hasTokens {
			continue
		}
		for _, role := range []string{"leader", "follower"} {
			t.Run(string(grant)+" at the "+role, func(t *testing.T) {
				f, a := newFixture(t), newAuthority(t)
				u := *f.setUpAccounts(a)
				c := f.connect()
				u.Grant = grant
				u.TokenURL = a.URL + "/token"
				if role == "follower" {
					f.follow()
				}
				f.now = func() time.Time { return time.UnixMilli(c.ObtainTime) }
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), minTokenAge/20)
				defer cancel()
				_, err := f.Rejected(ctx, &u, ann, Credential{ID: c.ID, Generation: c.Generation})
				hasWaited := errors.Is(err, context.DeadlineExceeded) && len(a.tokenRequests()) == 1 && f.asked.Load() == 0
				if !hasWaited && time.Since(began) < minTokenAge {
					t.Errorf("Rejected returned %v after %d token requests, want it to wait after the first", err, len(a.tokenRequests()))
				}
			})
		}
	}
}
