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
	// Groups limits the claim `groups` to these groups, as IDP#NAME. A `*` in NAME matches any text. The default is all groups.
	Groups []string `json:"groups,omitempty" maxItems:"256" nullable:"false"`
}

const claimEmail, claimGroups = "email", "groups"

func (a *AssertionSpec) validate(at string, p *Problems) {
	if a == nil {
		return
	}
	for i, claim := range a.Claims {
		if (claim != claimEmail && claim != claimGroups) || slices.Contains(a.Claims[:i], claim) {
			p.add(fmt.Sprintf("%s/claims/%d", at, i), "%q is listed twice, or is not an optional claim: use email or groups", claim)
		}
	}
	checkNames(at+"/groups", a.Groups, p, qualifiedNameProblem)
	if len(a.Groups) > 0 && !slices.Contains(a.Claims, claimGroups) {
		p.add(at+"/groups", "limits a claim that is not sent: add groups to claims")
	}
}

// record returns the stored form. a may be nil.
func (a *AssertionSpec) record() raftfsm.Assertion {
	if a == nil {
		return raftfsm.Assertion{}
	}
	return raftfsm.Assertion{
		Enabled: true, Email: slices.Contains(a.Claims, claimEmail), Groups: slices.Contains(a.Claims, claimGroups),
		OnlyGroups: append([]string(nil), a.Groups...),
	}
}

// assertionOf converts the stored form. isImplied omits a spec without claims, for resources that send assertions anyway.
func assertionOf(r raftfsm.Assertion, isImplied bool) *AssertionSpec {
	a := &AssertionSpec{Groups: r.OnlyGroups}
	if r.Email {
		a.Claims = append(a.Claims, claimEmail)
	}
	if r.Groups {
		a.Claims = append(a.Claims, claimGroups)
	}
	if !r.Enabled || (isImplied && len(a.Claims) == 0) {
		return nil
	}
	return a
}
