package manifest

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AssertionSpec configures identity assertions: short, signed JWTs that name the caller.
type AssertionSpec struct {
	// Claims are the optional claims to include: `email` and `groups`.
	Claims []string `json:"claims,omitempty" maxItems:"2" nullable:"false"`
}

const claimEmail, claimGroups = "email", "groups"

func (a *AssertionSpec) validate(at string, p *Problems) {
	if a == nil {
		return
	}
	for i, claim := range a.Claims {
		if claim != claimEmail && claim != claimGroups || slices.Contains(a.Claims[:i], claim) {
			p.add(fmt.Sprintf("%s/claims/%d", at, i), "%q is listed twice, or is not an optional claim: use email or groups", claim)
		}
	}
}

// record returns the stored form. a may be nil.
func (a *AssertionSpec) record() raftfsm.Assertion {
	if a == nil {
		return raftfsm.Assertion{}
	}
	return raftfsm.Assertion{Enabled: true, Email: slices.Contains(a.Claims, claimEmail), Groups: slices.Contains(a.Claims, claimGroups)}
}

// assertionOf converts the stored form. isImplied omits a spec without claims, for resources that send assertions anyway.
func assertionOf(r raftfsm.Assertion, isImplied bool) *AssertionSpec {
	a := &AssertionSpec{}
	if r.Email {
		a.Claims = append(a.Claims, claimEmail)
	}
	if r.Groups {
		a.Claims = append(a.Claims, claimGroups)
	}
	if !r.Enabled || isImplied && len(a.Claims) == 0 {
		return nil
	}
	return a
}
