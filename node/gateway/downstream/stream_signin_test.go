package downstream

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestWaitForASignInIsOverAlthoughItStoresNoCredential(t *testing.T) {
	const issuer, user = "https://corp.example", "corp#ann"
	s := statetest.New(t, "https://gateway.example")
	s.Must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: issuer}})
	s.Must(statetest.SignIn(issuer, user, "corp#yesterday", 1)...)
	awaited := pipeline.Awaited{
		Credential: "@corp:user/" + user, Generation: 1, User: user, Index: s.Read().Index(), Deadline: time.Now().Add(time.Hour).UnixMilli(),
	}
	if hasHappened(s.Read(), awaited) {
		t.Error("the wait is over before the new sign-in")
	}
	s.Must(statetest.SignIn(issuer, user, "corp#today", 2)...)
	if !hasHappened(s.Read(), awaited) {
		t.Error("the wait goes on after the new sign-in")
	}
}
