package resources

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file has the rules for teams that depend on other resources: a write that fits the team must still not get round a central guard.
// Each judges only what the write changes, so that a pipeline can go on applying what is stored.

func redactionProblems(v raftfsm.View, t *raftfsm.Team, r *raftfsm.Redaction) manifest.Problems {
	if p := manifest.Fits(t, r); len(p) > 0 {
		return p
	}
	if old, ok := v.Redaction(r.Name); ok && reflect.DeepEqual(manifest.RedactionOf(old).Spec, manifest.RedactionOf(r).Spec) {
		return nil
	}
	return manifest.RedactionProbes(v, t, r)
}

func policyProblems(v raftfsm.View, t *raftfsm.Team, policy *raftfsm.Policy) manifest.Problems {
	if p := manifest.Fits(t, policy); len(p) > 0 {
		return p
	}
	if old, ok := v.Policy(policy.Name); ok && old.Shadow == policy.Shadow && reflect.DeepEqual(old.Rules, policy.Rules) {
		return nil
	}
	return manifest.ApprovalProbes(v, t, policy)
}

func upstreamProblems(v raftfsm.View, t *raftfsm.Team, u *raftfsm.Upstream) manifest.Problems {
	if p := manifest.Fits(t, u); len(p) > 0 {
		return p
	}
	old, _ := v.Upstream(u.Name)
	old = cmp.Or(old, &raftfsm.Upstream{})
	if references.ServerOf(old.URL) != references.ServerOf(u.URL) || !slices.Equal(old.PathKeys, u.PathKeys) {
		if loss := references.LostGuards(v, u, formerNames(v, t, u)); loss != nil {
			return manifest.Problems{{
				Pointer: "/spec/url", Message: "is " + loss.String() + ": use that name, or ask an administrator to extend those to " + u.Name,
			}}
		}
	}
	if (old.ClientID != u.ClientID || authorizationServer(old) != authorizationServer(u)) && borrowsClient(v, t, u) {
		return manifest.Problems{{
			Pointer: "/spec/credential/clientID",
			Message: "is a client that users have authorized for other servers: register a client for the team, or omit clientID",
		}}
	}
	return nil
}

// formerNames returns u under each of the team's names that its server has had, as far as the history goes. Guards and emergency stops
// outlast their upstream, and a rename in two steps must not leave them behind.
func formerNames(v raftfsm.View, t *raftfsm.Team, u *raftfsm.Upstream) (former []*raftfsm.Upstream) {
	address, err := url.Parse(u.URL)
	if err != nil {
		return nil
	}
	host := []byte(strings.ToLower(strings.TrimSuffix(address.Hostname(), ".")))
	found := map[string]bool{}
	for r := range v.Revisions() {
		for e := range v.Edits(r.ID) {
			if e.Kind != string(manifest.KindUpstream) || found[e.Name] || !manifest.Owns(t, manifest.KindUpstream, e.Name) ||
				!bytes.Contains(bytes.ToLower(e.Before), host) {
				continue
			}
			if before, ok := recordedServer(e.Before); ok && references.MayReach(u, before) {
				renamed := *u
				renamed.Name = e.Name
				found[e.Name] = true
				former = append(former, &renamed)
			}
		}
	}
	return former
}

// recordedServer reads the fields that say which URLs an upstream could reach from its document in the history.
func recordedServer(document []byte) (_ *raftfsm.Upstream, ok bool) {
	var recorded struct {
		Spec struct {
			URL     string
			OpenAPI struct{ Document string }
		}
	}
	err := json.Unmarshal(document, &recorded)
	return &raftfsm.Upstream{URL: recorded.Spec.URL, OpenAPI: raftfsm.OpenAPI{Extract: recorded.Spec.OpenAPI.Document}}, err == nil
}

// authorizationServer returns the origin of the authorization server that an upstream names, or "" if the server is discovered.
func authorizationServer(u *raftfsm.Upstream) string {
	if address := cmp.Or(u.Issuer, u.AuthorizeURL, u.TokenURL); address != "" {
		return raftfsm.Origin(address)
	}
	return ""
}

// borrowsClient reports whether u names an OAuth client that is not the team's, and whose id anyone can read. Authorization servers
// remember consent by client, so the team's server would get tokens without the user being asked. A client with a secret is shared only by
// someone who hands over that secret.
func borrowsClient(v raftfsm.View, t *raftfsm.Team, u *raftfsm.Upstream) bool {
	if u.ClientID == "" {
		return false
	}
	if s, ok := v.Settings(); ok && s.PublicURL != "" && strings.HasPrefix(u.ClientID, s.PublicURL+"/") {
		return true // one of the gateway's client metadata documents
	}
	server := authorizationServer(u)
	for r := range v.Registrations() {
		if r.ClientID == u.ClientID && raftfsm.Origin(r.Issuer) == server {
			return true
		}
	}
	for other := range v.Upstreams() {
		isSameClient := other.ClientID == u.ClientID && cmp.Or(authorizationServer(other), server) == server
		if isSameClient && len(other.ClientSecret) == 0 && !manifest.Owns(t, manifest.KindUpstream, other.Name) {
			return true
		}
	}
	return false
}

// heldRevocation says which revocation a team would lift by deleting a resource and applying it again, or returns "".
func heldRevocation(v raftfsm.View, name wire.ResourceName) string {
	switch {
	case name.Kind == manifest.KindAgent && v.AgentOrEmpty(name.Name).IsBlocked():
		return "it has been revoked, and stays blocked until an operator runs `sallyport admit agent " + name.Name + "`"
	case name.Kind == manifest.KindUpstream && (len(revokedWithoutValues(v, name.Name)) > 0 || isSharedAccountRevoked(v, name.Name)):
		return "it has a revoked credential that only an operator can replace"
	}
	return ""
}

// teamMayDelete is teamMayChange for a deletion.
func teamMayDelete(v raftfsm.View, t *raftfsm.Team, name wire.ResourceName) error {
	if err := teamMayChange(v, t, name, nil); err != nil {
		return err
	}
	if why := heldRevocation(v, name); why != "" {
		return huma.Error403Forbidden(fmt.Sprintf("team %s may not delete %s, because %s", t.Name, name, why))
	}
	return nil
}

// leftoverWarnings describes the access that the change of a team is meant to end, but does not: that of callers who are no longer listed,
// and that of the tokens of agents which leave the team.
func (a *API) leftoverWarnings(before, after raftfsm.View, name string) (warnings []string) {
	old, existed := before.Team(name)
	if !existed {
		return nil
	}
	next, _ := after.Team(name)
	var wide, moved []string
	for _, k := range []manifest.Kind{manifest.KindRole, manifest.KindPolicy} {
		for r := range k.Info().All(after) {
			if manifest.UnlistedCallers(after, next, r) != nil && manifest.UnlistedCallers(before, old, r) == nil {
				wide = append(wide, wire.ResourceName{Kind: k, Name: r.Head().Metadata.Name}.String())
			}
		}
	}
	for agent := range after.Agents() {
		if !manifest.Owns(old, manifest.KindAgent, agent.Name) || (next != nil && manifest.Owns(next, manifest.KindAgent, agent.Name)) {
			continue
		}
		if tokens, kept := lookup.LiveTokens(after, agent.Name, a.Clock()); tokens > 0 {
			moved = append(moved, fmt.Sprintf("agent/%s (%s)", agent.Name, kept))
		}
	}
	if wide != nil {
		warnings = append(warnings, "these resources name callers that are no longer listed, and keep their effect until the team "+
			"corrects or deletes them: "+wire.ShortList(wide))
	}
	if moved != nil {
		warnings = append(warnings, "these agents leave the team, which may still hold their tokens; find those with "+
			"`sallyport token list --agent NAME`, and revoke them: "+wire.ShortList(moved))
	}
	return warnings
}
