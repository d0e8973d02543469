package manifest

import (
	"maps"
	"slices"
)

// maxClaimValue is the length in bytes of the longest claim that the gateway keeps.
const maxClaimValue = 1 << 10

func (r Rule) validateClaims(at string, isDeny bool, p *Problems) {
	if isDeny && len(r.Claims) > 0 {
		p.add(at+"/claims", "apply only to allow rules: to deny the callers without these values, write unlessClaims instead")
	}
	if !isDeny && len(r.UnlessClaims) > 0 {
		p.add(at+"/unlessClaims", "applies only to deny rules: write claims instead, or move the condition to a policy that denies")
	}
	if isDeny && len(r.UnlessClaims) > 0 && r.Approval != nil {
		p.add(at+"/unlessClaims", "cannot be in one rule with approval: move it to a rule of its own")
	}
	r.Claims.validate(at+"/claims", p)
	r.UnlessClaims.validate(at+"/unlessClaims", p)
}

func (c Claims) validate(at string, p *Problems) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if name == "" || len(name) > maxClaimName || !printable(name) {
			p.add(at, "has a name that is not 1 to %d printable characters", maxClaimName)
		} else if c[name] == "" || len(c[name]) > maxClaimValue {
			p.add(at+"/"+name, "needs a value of 1 to %d bytes, such as refs/heads/main", maxClaimValue)
		}
	}
}

// ClaimNames returns the claims that the rule reads, by the JSON pointer of the field that names each, relative to the rule.
func (r Rule) ClaimNames() map[string]string {
	names := map[string]string{}
	for field, claims := range map[string]Claims{"/claims/": r.Claims, "/unlessClaims/": r.UnlessClaims} {
		for name := range claims {
			names[field+name] = name
		}
	}
	limits := map[string]map[string]Argument{"/arguments/": r.Arguments, "/unless/": r.Unless}
	if r.Approval != nil {
		limits["/approval/unless/"] = r.Approval.Unless
	}
	for field, arguments := range limits {
		for name, a := range arguments {
			if a.Claim != "" {
				names[field+name+"/claim"] = a.Claim
			}
		}
	}
	return names
}

// A client of 0.8.0 drops the conditions on claims when it reads a policy, and so would write back a wider permit. It discards the Cedar
// translation too, but it keeps labels. The API therefore adds this label to such a policy, newer clients remove it, and Validate refuses
// a policy in which only the label is left.
const claimsLabel = "sallyport.reads-claims"

func (c *Policy) readsClaims() bool {
	return slices.ContainsFunc(c.Spec.Rules(), func(r Rule) bool { return len(r.ClaimNames()) > 0 })
}

// LabelClaims adds the label that protects a policy's conditions on claims from older clients.
func LabelClaims(r Resource) {
	if p, ok := r.(*Policy); ok && p.readsClaims() {
		labels := map[string]string{claimsLabel: "true"}
		maps.Copy(labels, p.Metadata.Labels) // the stored record shares that map
		p.Metadata.Labels = labels
	}
}

// UnlabelClaims undoes LabelClaims in a policy that still has its conditions.
func UnlabelClaims(r Resource) {
	if p, ok := r.(*Policy); ok && p.readsClaims() {
		delete(p.Metadata.Labels, claimsLabel)
		if len(p.Metadata.Labels) == 0 {
			p.Metadata.Labels = nil
		}
	}
}
