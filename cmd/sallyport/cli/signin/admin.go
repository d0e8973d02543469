package signin

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	adminTokenName = "sallyport login"
	pollEvery      = 2 * time.Second
)

// Admin signs a user in as an administrator and returns the admin token. show receives the page to open. In the device flow it also
// receives the code to enter there; otherwise the browser is redirected to a loopback port. team may be empty.
func Admin(
	ctx context.Context, node *client.Client, team string, device bool, show func(page, code string),
) (none wire.IssuedAdminToken, err error) {
	verifier := client.NewVerifier()
	login, err := node.BeginLogin(ctx, verifier)
	if err != nil {
		return none, err
	}
	// Accept only web URLs, because the desktop would open any scheme.
	if !strings.HasPrefix(login.URL, "https://") && !strings.HasPrefix(login.URL, "http://") {
		return none, fmt.Errorf("the sign-in page %q is not an http or https URL: check the address of the gateway", login.URL)
	}
	if device {
		show(login.URL, login.UserCode)
		return awaitConfirmation(ctx, node, team, verifier)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return none, fmt.Errorf("listen for the browser: %w; use --device", err)
	}
	defer listener.Close()
	state := rand.Text()
	show(login.ConfirmURL("http://"+listener.Addr().String()+"/callback", state), "")
	code, err := awaitCode(ctx, listener, nil, state, login.Issuer())
	if err != nil {
		return none, err
	}
	return node.FinishLogin(ctx, verifier, crypto.SecretString(code), adminTokenName, team)
}

func awaitConfirmation(ctx context.Context, node *client.Client, team string, verifier crypto.Secret) (wire.IssuedAdminToken, error) {
	for {
		issued, err := node.FinishLogin(ctx, verifier, crypto.Secret{}, adminTokenName, team)
		if !client.IsPending(err) {
			return issued, err
		}
		if err := retry.Sleep(ctx, pollEvery); err != nil {
			return issued, err
		}
	}
}
