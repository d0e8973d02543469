package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// The user has confirmed the sign-in, but storing the token fails. Status 503 would be wrong, because the command line would keep waiting
// for a confirmation.
func TestAdminLoginReturnsStatus409IfItsTokenCannotBeStored(t *testing.T) {
	b := newRefBench(t)
	b.config.Confirmations = new(admins.Confirmations)
	b.handler = New(b.config)
	verifier := strings.Repeat("v", 43)
	confirmation := admins.Confirmation{User: "corp#alice", Role: "owner", Time: b.now}
	if err := b.config.Confirmations.ForDevice(admins.UserCode(crypto.PKCEChallenge(crypto.SecretString(verifier))),
		confirmation); err != nil {
		t.Fatal(err)
	}
	b.store.fail = cluster.ErrUnknownOutcome
	b.wants(b.do("", http.MethodPost, wire.PathLogin, `{"verifier":"`+verifier+`"}`), http.StatusConflict, "sign in again")
}
