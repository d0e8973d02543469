package login

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Probe reads an issuer's metadata and keys as a sign-in would, and returns the URL at which users would sign in. It sends no credential,
// and caches nothing.
func Probe(ctx context.Context, record *raftfsm.IdentityProvider) (signInURL string, err error) {
	p, err := discover(ctx, record)
	if errors.Is(err, errWorkloadsOnly) {
		return "", errors.New("users cannot sign in at this issuer, because its metadata has no authorization_endpoint")
	}
	if err != nil {
		return "", err
	}
	if err := issuer.CheckKeys(ctx, record); err != nil {
		return "", err
	}
	return p.Endpoint().AuthURL, nil
}
