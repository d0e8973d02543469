package identity

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// CheckHostedDomain enforces Google's parameter hd on a user's token. To Google it is only a hint, which the user can remove from the URL.
// The value * stands for any organization.
func CheckHostedDomain(p *raftfsm.IdentityProvider, t *issuer.Token) error {
	wanted, got := p.AuthorizeParams["hd"], t.String("hd")
	if !p.IsGoogle() || wanted == "" || strings.EqualFold(got, wanted) || (wanted == "*" && got != "") {
		return nil
	}
	return fmt.Errorf("the Google account does not belong to the domain %s of spec.authorizeParams.hd", wanted)
}
