package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// The status must not be 503, because the polling device would take that to mean that the sign-in is not confirmed yet.
func TestLoginFailureAfterConfirmationReturnsConflict(t *testing.T) {
	b := newRefBench(t)
	b.config.Confirmations = new(admins.Confirmations)
	b.handler = New(b.config)
	verifier := strings.Repeat("v", 43)
	confirmation := admins.Confirmation{User: "corp#alice", Role: "owner", Time: b.now}
	if err := b.config.Confirmations.ForDevice(admins.UserCode(admins.Challenge(crypto.SecretString(verifier))), confirmation); err != nil {
		t.Fatal(err)
	}
	b.store.fail = cluster.ErrUnknownOutcome
	b.wants(b.do("", http.MethodPost, wire.PathLogin, `{"verifier":"`+verifier+`"}`), http.StatusConflict, "sign in again")
}
