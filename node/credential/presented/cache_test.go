package presented

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// voter fakes the voting node that performs OAuth token exchanges for other nodes. It issues numbered tokens, and does not encrypt them.
type voter struct {
	credential.Keys
	*raftfsm.State
	lifetime time.Duration
	failure  *Failure
	asked    int
}

func (v *voter) OpenHere(sealed map[string][]byte, _ crypto.Binding) (crypto.Secret, error) {
	return crypto.NewSecret(sealed["here"]), nil
}

func (v *voter) ask(context.Context, Request) (Response, error) {
	v.asked++
	if v.failure != nil {
		return Response{Failure: v.failure}, nil
	}
	return Response{Sealed: map[string][]byte{"here": fmt.Append(nil, v.asked)}, Lifetime: v.lifetime}, nil
}

// newCall returns a function that gets an upstream token for a fixed caller through a new cache. The caller's own token, which is exchanged
// for the upstream token, expires in two hours.
func newCall(t *testing.T, v *voter) func(*raftfsm.Upstream) (string, error) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	v.State = state
	cache := NewCache(v, v, nil, v.ask)
	caller := identity.Caller{
		Agent: &raftfsm.Agent{Name: "chat"}, User: &raftfsm.User{ID: "corp#ann"}, Expires: time.Now().Add(2 * time.Hour),
		Presented: &identity.PresentedToken{},
	}
	return func(u *raftfsm.Upstream) (string, error) {
		token, err := cache.token(t.Context(), u, caller, identity.ForwardedCall{}, func(crypto.Secret) bool { return false })
		return token.ExposeString(), err
	}
}

func TestExchangedTokenIsRenewedEarlyUntilTheCallersTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		call, u := newCall(t, &voter{lifetime: 10 * time.Minute}), &raftfsm.Upstream{Name: "files"}
		changed := &raftfsm.Upstream{Name: "files", Meta: raftfsm.Meta{ModifyIndex: 2}}
		for _, step := range []struct {
			after    time.Duration
			upstream *raftfsm.Upstream
			want     string
		}{{0, u, "1"}, {9 * time.Minute, u, "1"}, {31 * time.Second, u, "2"}, {0, changed, "3"}, {0, &raftfsm.Upstream{Name: "mail"}, "4"}} {
			time.Sleep(step.after)
			if got, err := call(step.upstream); got != step.want {
				t.Errorf("after another %s the call got the token %q (%v), want %q", step.after, got, err, step.want)
			}
		}
		time.Sleep(2 * time.Hour)
		if _, err := call(u); !errors.Is(err, identity.ErrExpired) {
			t.Errorf("a call with an expired token got %v, want ErrExpired", err)
		}
	})
}

func TestFailedTokenExchangeIsCachedUntilItsBackoffExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &voter{lifetime: time.Hour, failure: &Failure{Kind: Unavailable, RetryAfter: time.Minute}}
		call, u := newCall(t, v), &raftfsm.Upstream{Name: "files"}
		for range 59 {
			if _, err := call(u); !errors.Is(err, v.failure) || v.asked != 1 {
				t.Fatalf("the call got %v after %d exchanges, want the failure of the only one", err, v.asked)
			}
			time.Sleep(time.Second)
		}
		v.failure = nil
		time.Sleep(time.Second)
		if got, err := call(u); got != "2" {
			t.Errorf("after Retry-After the call got the token %q (%v), want a new one", got, err)
		}
	})
}
