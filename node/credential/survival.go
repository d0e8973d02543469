package credential

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AccountSurvival counts what becomes of users' accounts at one upstream after a restore, a rollback or a recovery.
type AccountSurvival struct {
	Upstream  string `json:"upstream" doc:"The upstream, or @IDP for the sign-ins at an identity provider."`
	Continue  int    `json:"continue"`
	Reconnect int    `json:"reconnect" doc:"Their users must connect or sign in again, at the latest when the access token expires."`
	Triable   int    `json:"triable" doc:"The subset of reconnect with a single-use refresh token that an owner can choose to try once."`
	OnTrial   int    `json:"onTrial" doc:"Accounts whose refresh token an owner has chosen to try."`
	SetAside  int    `json:"setAside" doc:"Accounts that return if their upstream and identity provider are applied again within seven days."`
}

// CountSurvival counts the accounts and sign-ins of a state by upstream. One that no longer works counts only if its refresh token can be
// tried, or if it worked in one of the earlier states. Revoked ones never count.
func CountSurvival(view raftfsm.View, earlier ...raftfsm.View) []AccountSurvival {
	counts := map[string]AccountSurvival{}
	for c := range view.Credentials() {
		if (!c.IsAccount() && !c.IsIdentity()) || c.State == raftfsm.CredentialRevoked {
			continue
		}
		n := counts[c.Upstream]
		isWithheld := c.Aside == nil && IsWithheld(view, c)
		switch {
		case isWithheld && !view.AllowsTrials():
			n.Reconnect++
			n.Triable++
		case isWithheld && c.State == raftfsm.CredentialActive:
			n.OnTrial++
		case c.State == raftfsm.CredentialActive:
			n.Continue++
		case !wasActive(earlier, c.ID):
			continue
		case c.Aside != nil:
			n.SetAside++
		default:
			n.Reconnect++
		}
		n.Upstream = c.Upstream
		counts[c.Upstream] = n
	}
	list := slices.AppendSeq([]AccountSurvival{}, maps.Values(counts))
	slices.SortFunc(list, func(a, b AccountSurvival) int { return cmp.Compare(a.Upstream, b.Upstream) })
	return list
}

// IsWithheld reports whether a credential's refresh token is single-use and may be spent, so that only an owner's choice sends it.
func IsWithheld(view raftfsm.View, c *raftfsm.Credential) bool {
	return view.MayBeSpent(c) && !credentialProfile(view, c).Reuse.Repeatable()
}

// wasActive reports whether a credential is active in the first of the states that has it.
func wasActive(states []raftfsm.View, id string) bool {
	for _, v := range states {
		if c, ok := v.Credential(id); ok {
			return c.State == raftfsm.CredentialActive
		}
	}
	return false
}
