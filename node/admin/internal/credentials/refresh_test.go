package credentials

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdviceForAnUnusableSignInCredentialIsToSignInAgain(t *testing.T) {
	signIn := &raftfsm.Credential{Upstream: raftfsm.IdentityUpstream("corp"), Subject: raftfsm.UserSubject("corp#alice")}
	if got := replacementAdvice(statetest.New(t, "").Read(), signIn); !strings.Contains(got, "sign in again") {
		t.Errorf("the advice is %q, want a new sign-in", got)
	}
}
