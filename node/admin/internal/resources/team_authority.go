package resources

import (
	"fmt"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// TeamMay is the one rule for teams: a team may change or delete a resource only if it could have created both the stored version and
// the new one, apart from the callers that the stored one names. Every command that is not listed here is refused.
func TeamMay(v raftfsm.View, t *raftfsm.Team, c raftfsm.Command) error {
	may := func(k manifest.Kind, name string, next manifest.Problems) error {
		return teamMayChange(v, t, wire.ResourceName{Kind: k, Name: name}, next)
	}
	switch c := c.(type) {
	case *raftfsm.PutUpstream:
		return may(manifest.KindUpstream, c.Upstream.Name, upstreamProblems(v, t, &c.Upstream))
	case *raftfsm.PutAgent:
		if !c.Admit && protectedRoleOf(v, &c.Agent) == "" {
			return may(manifest.KindAgent, c.Agent.Name, manifest.Fits(t, &c.Agent))
		}
		return huma.Error403Forbidden(fmt.Sprintf("agent %s is protected from team %s: use a token of the role security", c.Agent.Name, t.Name))
	case *raftfsm.PutRole:
		return may(manifest.KindRole, c.Role.Name, manifest.Fits(t, &c.Role))
	case *raftfsm.PutPolicy:
		return may(manifest.KindPolicy, c.Policy.Name, policyProblems(v, t, &c.Policy))
	case *raftfsm.PutRedaction:
		return may(manifest.KindRedaction, c.Redaction.Name, redactionProblems(v, t, &c.Redaction))
	case *raftfsm.PutToolset:
		return may(manifest.KindToolset, c.Toolset.Name, manifest.Fits(t, &c.Toolset))
	case *raftfsm.DeleteUpstream:
		return teamMayDelete(v, t, wire.ResourceName{Kind: manifest.KindUpstream, Name: c.Name})
	case *raftfsm.DeleteAgent:
		return teamMayDelete(v, t, wire.ResourceName{Kind: manifest.KindAgent, Name: c.Name})
	case *raftfsm.DeleteRole:
		return may(manifest.KindRole, c.Name, nil)
	case *raftfsm.DeletePolicy:
		return may(manifest.KindPolicy, c.Name, nil)
	case *raftfsm.DeleteRedaction:
		return may(manifest.KindRedaction, c.Name, nil)
	case *raftfsm.DeleteToolset:
		return may(manifest.KindToolset, c.Name, nil)
	case *raftfsm.PutGatewayToken:
		return teamMayIssue(v, t, &c.Token)
	case *raftfsm.RotateGatewayToken:
		if old, ok := v.GatewayToken(c.Old); ok {
			return teamMayIssue(v, t, old)
		}
	case *raftfsm.RequestRefresh:
		if credential, ok := v.Credential(c.Credential); ok && manifest.Owns(t, manifest.KindUpstream, credential.Upstream) {
			return nil
		}
	}
	return huma.Error403Forbidden("this change is closed to teams: ask an administrator")
}

func teamMayIssue(v raftfsm.View, t *raftfsm.Team, token *raftfsm.GatewayToken) error {
	if token.User != "" {
		return huma.Error403Forbidden("a team cannot get a token that acts for a user: let the user sign in, or ask an owner")
	}
	name := wire.ResourceName{Kind: manifest.KindAgent, Name: token.Agent}
	if err := teamMayChange(v, t, name, nil); err != nil {
		return err
	}
	if why := heldRevocation(v, name); why != "" {
		return huma.Error403Forbidden(fmt.Sprintf("team %s gets no token for %s, because %s", t.Name, name, why))
	}
	return nil
}

// teamMayChange checks the name and the stored version of a resource. next is the result of manifest.Fits for the new version.
func teamMayChange(v raftfsm.View, t *raftfsm.Team, name wire.ResourceName, next manifest.Problems) error {
	if !manifest.Owns(t, name.Kind, name.Name) {
		return route.ErrNotOwned(t, name)
	}
	if why := readOnlyReason(v, t, name); why != "" {
		return huma.Error403Forbidden(fmt.Sprintf("%s is read-only to team %s, because %s: ask an administrator", name, t.Name, why))
	}
	if len(next) > 0 {
		return huma.Error403Forbidden(fmt.Sprintf("team %s may not write %s, because its %s %s", t.Name, name, next[0].Field(), next[0].Message))
	}
	return nil
}

// readOnlyReason says why a team could not have created a stored resource, or returns "". Protected labels do not count, because a
// resource that fits has only labels that an owner has given to the team.
func readOnlyReason(v raftfsm.View, t *raftfsm.Team, name wire.ResourceName) string {
	if stored := name.Kind.Info().StoredFits(v, t, name.Name); len(stored) > 0 {
		return "its stored " + stored[0].Field() + " " + stored[0].Fault
	}
	if name.Kind == manifest.KindAgent {
		if role := protectedRoleOf(v, v.AgentOrEmpty(name.Name)); role != "" {
			return "it has the protected role " + role
		}
	}
	return ""
}

// planReadOnlyUpstream lets a team apply an upstream that it may not change, if the document repeats the stored one and has no secrets. It
// neither reads Vault nor compares secrets.
func planReadOnlyUpstream(v raftfsm.View, d *manifest.Upstream, refusal error) (plan[manifest.Upstream], error) {
	_, query, _ := strings.Cut(d.Spec.URL, "?")
	p, err := previewUpstream(v, d)
	hasSecrets := query != raftfsm.HideQuery(query)
	for _, f := range d.SecretFields() {
		hasSecrets = hasSecrets || !f.Secret.Value().Empty()
	}
	if err != nil || p.command != nil || hasSecrets {
		return plan[manifest.Upstream]{}, refusal
	}
	return p, nil
}
