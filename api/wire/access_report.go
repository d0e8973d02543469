package wire

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
)

// AccessReport is one page of the upstreams that a grantee may use, or of the grantees that may use an upstream.
type AccessReport struct {
	Items   []*UpstreamAccess   `json:"items" nullable:"false"`
	Next    string              `json:"next,omitempty" doc:"The value of after for the next page."`
	Permits []policytext.Clause `json:"permits,omitempty" nullable:"false" doc:"For an upstream: its permits, even if they match nobody yet."`
	Notes   []string            `json:"notes,omitempty" nullable:"false" doc:"What the answer does not cover."`
}

// UpstreamAccess is what one grantee may use at one upstream.
type UpstreamAccess struct {
	Grantee
	UserName  string `json:"userName,omitempty" doc:"Only in the answer about an upstream."`
	Upstream  string `json:"upstream"`
	Known     int    `json:"known" doc:"How many tools the upstream is known to have."`
	Permitted int    `json:"permitted" doc:"How many of them the grantee may call."`
	// Tools also has the tools that a permit covers but that are refused nevertheless.
	Tools  []ItemAccess `json:"tools,omitempty" nullable:"false"`
	Others []ItemAccess `json:"others,omitempty" nullable:"false" doc:"Prompts, resources and unlisted tools, whose names are not known."`
	Notes  []string     `json:"notes,omitempty" nullable:"false"`
}

// IsUsable reports whether any call to the upstream may be allowed.
func (a *UpstreamAccess) IsUsable() bool { return a.Permitted+len(a.Others) > 0 }

// Policies names the policies that permit something, without duplicates.
func (a *UpstreamAccess) Policies() (names []string) {
	for _, item := range slices.Concat(a.Tools, a.Others) {
		for _, c := range item.Clauses {
			if c.Effect == policytext.EffectPermit && item.Verdict != policytext.Denied && !slices.Contains(names, c.Policy) {
				names = append(names, c.Policy)
			}
		}
	}
	return names
}

// ItemAccess is the access to one tool, or to a class of items.
type ItemAccess struct {
	Name        string              `json:"name"`
	Description string              `json:"description,omitempty"`
	Verdict     string              `json:"verdict" enum:"allowed,conditional,approval,denied,unknown"`
	Clauses     []policytext.Clause `json:"clauses,omitempty" nullable:"false" doc:"The policy statements that can decide a call."`
	Guards      []ItemGuard         `json:"guards,omitempty" nullable:"false"`
	Note        string              `json:"note,omitempty"`
}

// ItemGuard is a redaction or a check that applies to an item.
type ItemGuard struct {
	Kind   manifest.Kind `json:"kind" enum:"Redaction,Check"`
	Name   string        `json:"name"`
	Effect string        `json:"effect"`
}

// Entitled is an agent or user with all their entitlements.
type Entitled struct {
	Grantee
	Entitlements []Entitlement `json:"entitlements" nullable:"false"`
	Caveats      []string      `json:"caveats,omitempty" nullable:"false" doc:"Why the caller may have more or less access."`
}

// Entitlement is the items of one upstream that a caller may use on the same terms and for the same time.
type Entitlement struct {
	Upstream   string    `json:"upstream"`
	Verdict    string    `json:"verdict" enum:"allowed,conditional,approval,unverified,unknown"`
	From       time.Time `json:"from,omitzero" doc:"Set if these terms begin only when some rule ends."`
	End        time.Time `json:"end,omitzero" doc:"The first moment at which these terms no longer hold."`
	Tools      []string  `json:"tools,omitempty" nullable:"false"`
	Known      int       `json:"known" doc:"How many tools the upstream is known to have."`
	Others     []string  `json:"others,omitempty" nullable:"false" doc:"Prompts, resources and unlisted tools."`
	Conditions []string  `json:"conditions,omitempty" nullable:"false"`
	Policies   []string  `json:"policies,omitempty" nullable:"false" doc:"The policies that permit the items."`
}

// VerdictUnknown is the verdict on tools that a policy permits but that the gateway has never seen listed.
const VerdictUnknown = "unknown"

// VerdictUnverified is the verdict on access that a user gets back if their provider confirms the groups of their last sign-in.
const VerdictUnverified = "unverified"
