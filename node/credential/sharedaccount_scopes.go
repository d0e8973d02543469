package credential

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// These limit what is remembered of the scopes that upstreams ask for.
const maxWantedScopes, maxScopeBytes, maxScopeUpstreams = 16, 256, 1024

// ScopeError is the failure of a call for which the upstream wants more scopes than its shared account has.
type ScopeError struct {
	// Scopes holds the account's scopes and the further ones.
	Scopes []string
}

func (e *ScopeError) Error() string {
	return "the server wants the scopes " + strings.Join(e.Scopes, " ") +
		": an administrator must list them in credential.scopes, and reconnect the shared account"
}

// wantedScopes remembers the scopes that shared accounts lacked in this node's calls. Callers cannot grant them, and a bot tells nobody.
type wantedScopes struct {
	byUpstream lru.Cache[upstreamAddress, []string]
}

type upstreamAddress struct{ name, url string }

func newWantedScopes() wantedScopes {
	return wantedScopes{lru.New[upstreamAddress, []string](lru.Limits{Entries: maxScopeUpstreams, TTL: rejectionLifetime})}
}

func (w wantedScopes) note(view raftfsm.View, u *raftfsm.Upstream, scopes []string) {
	key := upstreamAddress{u.Name, u.URL}
	earlier, _ := w.byUpstream.Get(key)
	var kept []string
	for _, scope := range lackedBySharedAccount(view, u, slices.Concat(earlier, scopes)) {
		if len(kept) < maxWantedScopes && len(scope) <= maxScopeBytes && !slices.Contains(kept, scope) {
			kept = append(kept, strings.Clone(scope))
		}
	}
	w.byUpstream.Put(key, kept)
}

// conditions warns until the account has the scopes, or no call has needed them for rejectionLifetime.
func (w wantedScopes) conditions(view raftfsm.View, u *raftfsm.Upstream) []health.Condition {
	wanted, _ := w.byUpstream.Get(upstreamAddress{u.Name, u.URL})
	lacking := lackedBySharedAccount(view, u, wanted)
	if len(lacking) == 0 {
		return nil
	}
	return []health.Condition{{
		Kind: health.Credential, Subject: u.Name + ":scopes", State: health.Warning,
		Message: "calls have failed because the shared account of " + u.Name + " lacks the scopes " + strings.Join(lacking, " "),
		Remedy: "If its callers should have them, list them in credential.scopes, check that the authorization server grants them, " +
			"and connect the account again at " + ConnectPage(view, u.Name),
	}}
}

func lackedBySharedAccount(view raftfsm.View, u *raftfsm.Upstream, scopes []string) []string {
	c, ok := view.SharedAccount(u.Name)
	if !ok || !u.SharedAccount || len(c.Sealed) == 0 {
		return nil
	}
	return missing(strings.Fields(c.Scope), scopes)
}
