package login

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Probe reads an issuer's metadata and keys as a sign-in would, and returns the URL at which users would sign in. It sends no credential,
// and caches nothing.
func Probe(ctx context.Context, record *raftfsm.IdentityProvider) (signInURL string, err error) {
	// Entra ID and Keycloak show administrators the metadata's URL, and not the issuer.
	if base, _, found := strings.Cut(record.Issuer, oauthmeta.OpenIDPath); found {
		return "", fmt.Errorf("this is the URL of the provider's metadata: enter the issuer, which is probably %s", base)
	}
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
