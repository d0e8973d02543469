package permissions

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// notes returns what limits every answer.
func (in Inspector) notes() []string {
	if err := in.Policies.Problem(); err != nil {
		return []string{"Every call is denied, because a stored policy cannot be read: " + err.Error()}
	}
	return nil
}

func (in Inspector) notesOn(s *subject) (notes []string) {
	switch {
	case s.isBarred:
		return []string{"The user's access has ended, so no policy applies."}
	case s.User != "":
		notes = append(notes, in.describeOwnAgents(s.User))
	case s.Agent == raftfsm.AgentInteractive:
		notes = append(notes, "This built-in agent needs no permit: it may use what its user may.")
	default:
		notes = append(notes, "When the agent acts for a user, the user must be permitted too, and redactions for the user's groups apply.")
	}
	notes = append(notes, in.caveatsOn(s)...)
	for _, doubt := range s.request.Doubts.Describe() {
		notes = append(notes, "Forbids also consider that "+doubt+".")
	}
	if linked := s.request.Doubts.IDs(); len(linked) > 0 {
		notes = append(notes, describeLinkedIDs(linked))
	}
	return notes
}

// caveatsOn says why one subject may have more or less access than the policies show.
func (in Inspector) caveatsOn(s *subject) (notes []string) {
	notes = in.suspensionsOf(s.Grantee)
	if agent, ok := in.View.Agent(s.request.Agent); ok && agent.IsBlocked() && len(agent.Clients) > 0 {
		notes = append(notes, "Agent "+agent.Name+" was revoked. Its OAuth clients are refused until they are allowed again.")
	}
	if s.survey.DependsOnUnknownGroups() {
		notes = append(notes, "The user's groups are unverified, so permits for groups do not apply now: "+s.request.GroupsUnknown+".")
	}
	if unknown := s.survey.UnknownFact(); unknown != "" {
		notes = append(notes, "A token of the user may get more access, because "+unknown+".")
	}
	return notes
}

// suspensionsOf has a note for each suspended agent through which a grantee calls: the agent itself, or a user's own agents.
func (in Inspector) suspensionsOf(g wire.Grantee) (notes []string) {
	for name := range in.View.SuspendedAgents() {
		if in.Team != nil && name != raftfsm.AgentInteractive && !manifest.Controls(in.View, in.Team, manifest.KindAgent, name) {
			continue // a person's other agents are no business of a team
		}
		isNamed := func(a *raftfsm.Agent) bool { return a.Name == name }
		if name == g.Agent || (g.User != "" && slices.ContainsFunc(in.View.OwnAgentsOf(g.User), isNamed)) {
			notes = append(notes, describeSuspension(name))
		}
	}
	return notes
}

// suspensions has a note for each suspended agent that could otherwise call. It is for the answers about many callers.
func (in Inspector) suspensions() (notes []string) {
	for name := range in.View.SuspendedAgents() {
		if _, exists := in.View.Agent(name); exists || name == raftfsm.AgentInteractive {
			notes = append(notes, describeSuspension(name))
		}
	}
	return notes
}

func describeSuspension(agent string) string {
	return "Agent " + agent + " is suspended: calls through it are refused, whatever the policies say."
}

func (in Inspector) notesAt(u *raftfsm.Upstream) []string { return in.obstaclesAt(u, false) }

// obstaclesAt says why an upstream refuses calls that the policies allow.
func (in Inspector) obstaclesAt(u *raftfsm.Upstream, hasUser bool) (notes []string) {
	if _, isStopped := in.View.Stopped(u.Name); isStopped {
		notes = append(notes, "Calls to "+u.Name+" are stopped, whatever the policies say.")
	}
	if u.ActAsUser && !hasUser {
		notes = append(notes, "Agents may call "+u.Name+" only while they act for a user.")
	}
	return notes
}

// describeRedaction returns a phrase such as "mask email, $..ssn in results".
func describeRedaction(r *raftfsm.Redaction) string {
	what, where := slices.Concat(r.Classes, r.Fields), " in results"
	for _, p := range r.Patterns {
		what = append(what, p.Name)
	}
	if r.Arguments {
		where = " in arguments"
	}
	return string(r.Action) + " " + strings.Join(what, ", ") + where
}

func describeCheck(c *raftfsm.Check) string {
	what := "examines arguments"
	if c.Results {
		what = "examines results"
	}
	switch {
	case c.Shadow:
		return what + ", but only reports"
	case c.Approver != "":
		return what + ", and may deny or ask for " + policytext.DescribeApprovers([]string{c.Approver})
	}
	return what + ", and may deny"
}
