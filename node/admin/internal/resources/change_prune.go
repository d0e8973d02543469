package resources

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// prunePointer is the position in a ChangeRequest of the deletions that prune adds.
const prunePointer = "/prune"

// changeScope holds the teams that limit what a change may name and prune.
type changeScope struct {
	team     *raftfsm.Team   // the team for which the change is made, or nil
	teams    []*raftfsm.Team // all teams, as they will be after the change
	hasTeams bool            // a team exists before or after the change
}

func scopeOf(v raftfsm.View, team string) (changeScope, error) {
	named, exists := v.Team(team)
	if team != "" && !exists {
		return changeScope{}, manifest.Problems{{Pointer: "/team", Message: fmt.Sprintf("there is no team %q: an owner must apply it", team)}}
	}
	return changeScope{team: named, hasTeams: hasTeams(v)}, nil
}

func hasTeams(v raftfsm.View) bool {
	for range v.Teams() {
		return true
	}
	return false
}

// refuseForeign refuses a change for a team if it names anything else.
func (s *changeScope) refuseForeign(edits []*edit) error {
	for _, e := range edits {
		if s.team != nil && !manifest.Owns(s.team, e.Kind, e.Name) {
			return route.ErrNotOwned(s.team, e.ResourceName)
		}
	}
	return nil
}

// addTeam notes a Team document of the change.
func (s *changeScope) addTeam(document []byte) {
	var t manifest.Team
	_ = json.Unmarshal(document, &t) // a malformed document is reported when it is planned
	s.teams = append(s.teams, new(t.Record()))
	s.hasTeams = true
}

// addRemainingTeams notes the stored teams that the change neither names nor prunes.
func (s *changeScope) addRemainingTeams(v raftfsm.View, named map[wire.ResourceName]bool, prunesTeams bool) {
	for t := range v.Teams() {
		if !prunesTeams && !named[wire.ResourceName{Kind: manifest.KindTeam, Name: t.Name}] {
			remaining := *t
			remaining.Ceded = nil // a name that another team gives up returns to this one
			s.teams = append(s.teams, &remaining)
		}
	}
}

// prunes reports whether prune covers a name. isDeclared says that the change has a document of that kind.
func (s *changeScope) prunes(name wire.ResourceName, isDeclared bool) bool {
	owns := func(t *raftfsm.Team) bool { return manifest.Owns(t, name.Kind, name.Name) }
	if s.team != nil {
		return owns(s.team)
	}
	return isDeclared && !slices.ContainsFunc(s.teams, owns)
}

// keepReadOnly reports whether an edit would prune a resource that is read-only to the change's team, and turns it into a note. Otherwise
// a resource that an administrator maintains under the team's name would stop the team's pipeline.
func keepReadOnly(v raftfsm.View, e *edit) bool {
	if e.team == nil || e.pointer != prunePointer {
		return false
	}
	why := cmp.Or(readOnlyReason(v, e.team, e.ResourceName), heldRevocation(v, e.ResourceName))
	if why != "" {
		e.Outcome = wire.Unchanged
		e.addNotes("is not pruned, because " + why)
	}
	return why != ""
}

// postponePrune turns the prune of a resource that a team gives up in the same change into a note that announces it. That leaves time to
// notice a Team that was left out of the files by mistake.
func (p *changePlan) postponePrune(v raftfsm.View, e *edit) {
	trial := *e
	text := "is not pruned yet, because a team owned it until now: the next prune deletes it"
	_ = (&changePlan{api: p.api, draft: v.Draft()}).try(&trial) // a command that fails destroys nothing
	if len(trial.Losses) > 0 {
		text += " and destroys " + trial.Losses.Join(" and ")
	}
	e.Outcome = wire.Unchanged
	e.command = nil
	e.Forbidden = ""
	e.addNotes(text + ", unless these files or a team take it over")
}

// checkConfirmed refuses the steps if one of them destroys something without the confirmation that it needs.
func checkConfirmed(steps []*edit) error {
	var lost []string
	for _, e := range steps {
		if e.isUnconfirmed && len(e.Losses) > 0 {
			lost = append(lost, e.Losses.Join(" and ")+" of "+e.String())
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return huma.Error409Conflict(wire.MessageDestroys + " " + wire.ShortList(lost) + ": repeat it with --yes")
}
