package scim

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// refusalInterval is the least time between two writes that a former token causes.
	refusalInterval = time.Hour
	// removalNotice is how long a refusal is reported if the provider has no token any more, so that no later request can succeed.
	removalNotice = 24 * time.Hour
	// noteTimeout adds to applyTimeout and endTimeout, and keeps their sum below a minute.
	noteTimeout = 5 * time.Second
)

func tokenHash(r *http.Request) []byte {
	token := r.Header.Get("Authorization") // Okta's header authentication can send the token without a scheme
	if scheme, rest, _ := strings.Cut(token, " "); strings.EqualFold(scheme, "Bearer") {
		token = rest
	}
	sum := sha256.Sum256([]byte(strings.TrimSpace(token)))
	return sum[:]
}

// authenticate checks the bearer token against the named identity provider. An unknown name takes as long as a wrong token, so timing does
// not reveal which providers exist.
func (s *Server) authenticate(r *http.Request, name string) (*raftfsm.IdentityProvider, bool) {
	want := make([]byte, sha256.Size)
	idp, known := s.store.Read().IdentityProvider(name)
	if known = known && idp.Provisions(); known {
		want = idp.ProvisioningHash
	}
	same := subtle.ConstantTimeCompare(tokenHash(r), want) == 1
	return idp, same && known
}

// noteToken records that a provider has sent a former token, or has stopped doing so. Other wrong tokens mean nothing, because anybody
// can send them. The record is replicated, because a provider may not call again for days, and a restart must not hide the failure.
func (s *Server) noteToken(r *http.Request, name string) {
	command := &raftfsm.NoteProvisioningRefusal{Provider: name}
	switch idp, isAccepted := s.authenticate(r, name); {
	case idp == nil:
		return
	case isAccepted && idp.ProvisioningRefusedTime != 0:
		command.Time = 0
	case idp.HadProvisioningToken(tokenHash(r)) && s.now().Sub(time.UnixMilli(idp.ProvisioningRefusedTime)) >= refusalInterval:
		command.Time = s.now().UnixMilli()
	default:
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), noteTimeout)
	defer cancel()
	if _, err := s.store.Apply(ctx, command); err != nil {
		s.log.Warn("cannot record which SCIM token an identity provider uses", "idp", name, "error", err)
	}
}

// Conditions reports the identity providers that still send a token that was replaced or removed.
func Conditions(view raftfsm.View, now time.Time) (all []health.Condition) {
	for p := range view.IdentityProviders() {
		refused := time.UnixMilli(p.ProvisioningRefusedTime).UTC()
		if p.ProvisioningRefusedTime == 0 || (!p.Provisions() && now.Sub(refused) > removalNotice) {
			continue
		}
		fate, remedy := "replaced", "Enter the present spec.provisioning.token at the provider, and have it repeat the requests that failed."
		if !p.Provisions() {
			fate = "removed"
			remedy = "Set spec.provisioning.token again, and have the provider repeat the requests that failed. " +
				"If you meant to end SCIM, turn it off at the provider, and this clears within a day."
		}
		all = append(all, health.Condition{
			Kind: health.IdentityProvider, Subject: p.Name + "/scim", State: health.Failing, Remedy: remedy,
			Message: "a SCIM request at " + refused.Format(time.RFC3339) + " was refused because its token has been " + fate +
				", so users who have left may still have access",
		})
	}
	return all
}
