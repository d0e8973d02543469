package resources

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// restrictionReview finds what a change from files lifts of the restrictions that were made by hand in servers, roles, agents and the
// cluster's settings.
//
// Most fields of these kinds restrict nothing, and the mark of an edit by hand covers the whole resource. So a setting counts only if its
// stored value is stricter than the one in the files, and also stricter than in a version that an edit by hand has replaced. If the
// history lacks such a version, the first condition is enough.
type restrictionReview struct {
	before, after raftfsm.View
	now           time.Time
	// inForbids has the entities that denials and approvals name after the change.
	inForbids func() map[entity]bool
}

// entity is a Cedar type, such as Role, and an id.
type entity struct{ kind, id string }

func newRestrictionReview(before, after raftfsm.View, now time.Time) *restrictionReview {
	inForbids := sync.OnceValue(func() map[entity]bool { return findEntitiesInForbids(after) })
	return &restrictionReview{before: before, after: after, now: now, inForbids: inForbids}
}

func findEntitiesInForbids(v raftfsm.View) map[entity]bool {
	named := map[entity]bool{}
	for p := range v.Policies() {
		if p.Shadow || !strings.Contains(p.Cedar, policytext.EffectForbid) {
			continue
		}
		found, _ := policy.References(p.Name, p.Cedar) // the text was parsed before it was stored
		for _, r := range found {
			if r.InForbid {
				named[entity{r.Type, r.ID}] = true
			}
		}
	}
	return named
}

// findLifted names the settings of a marked resource that were restricted by hand, and that the change loosens.
func (r *restrictionReview) findLifted(name wire.ResourceName) []string {
	stored, _ := name.Kind.Info().Find(r.before, name.Name)
	next := r.findSuccessor(name)
	if next == nil {
		return nil
	}
	lifted := r.findLooser(stored, next)
	if len(lifted) == 0 {
		return nil
	}
	replaced, isComplete := findVersionsReplacedByHand(r.before, name)
	if !isComplete {
		return lifted
	}
	isRestrictedByHand := map[string]bool{}
	for _, version := range replaced {
		for _, setting := range r.findLooser(stored, version) {
			isRestrictedByHand[setting] = true
		}
	}
	return slices.DeleteFunc(lifted, func(setting string) bool { return !isRestrictedByHand[setting] })
}

// findSuccessor returns what takes a resource's place after the change, or nil if no calls are left to restrict.
func (r *restrictionReview) findSuccessor(name wire.ResourceName) manifest.Resource {
	info := name.Kind.Info()
	if next, _ := info.Find(r.after, name.Name); next != nil {
		return next
	}
	switch name.Kind {
	case manifest.KindRole, manifest.KindCluster: // a role's members go on calling, and the settings return to their defaults
		return info.New()
	case manifest.KindUpstream:
		if u := findRenamedUpstream(r.before, r.after, name.Name); u != nil {
			return manifest.UpstreamOf(u, false)
		}
	}
	return nil
}

// findRenamedUpstream returns the new server with the URL of one that a change deletes, which is how files rename a server, or nil.
func findRenamedUpstream(before, after raftfsm.View, name string) *raftfsm.Upstream {
	old, ok := before.Upstream(name)
	if !ok {
		return nil
	}
	for u := range after.Upstreams() {
		if _, existed := before.Upstream(u.Name); !existed && u.HasSameURL(old) {
			return u
		}
	}
	return nil
}

// findVersionsReplacedByHand returns a resource as it was before each edit by hand since it last agreed with the files. The version before
// its creation is an empty document.
func findVersionsReplacedByHand(v raftfsm.View, name wire.ResourceName) (versions []manifest.Resource, isComplete bool) {
	for done, revision := range v.HistoryOf(string(name.Kind), name.Name) {
		if !revision.ByHand {
			return versions, len(versions) > 0 // without any, the mark comes from a restored backup
		}
		version := name.Kind.Info().New()
		isCreation := done.Outcome == string(wire.Created)
		if !isCreation && json.Unmarshal(done.Before, version) != nil { // it was too large to keep
			return nil, false
		}
		versions = append(versions, version)
		if done.LeavesFiles {
			return versions, true
		}
		isComplete = isCreation
	}
	return versions, isComplete
}

// findLooser names the settings in which another version of a resource restricts calls less than the stored one.
func (r *restrictionReview) findLooser(stored, other manifest.Resource) (settings []string) {
	switch stored := stored.(type) {
	case *manifest.Upstream:
		return r.findLooserInUpstream(stored, other.(*manifest.Upstream))
	case *manifest.Role:
		return r.findLooserInRole(stored, other.(*manifest.Role))
	case *manifest.Cluster:
		return r.findLooserInCluster(stored.Spec, other.(*manifest.Cluster).Spec)
	case *manifest.Agent:
		return r.findLooserInAgent(stored.Record(), other.(*manifest.Agent).Record())
	}
	return nil
}

func (r *restrictionReview) findLooserInRole(stored, other *manifest.Role) []string {
	members := func(s manifest.RoleSpec) []string { return slices.Concat(s.Agents, s.Groups, s.Users) }
	isForbidden := func(string) bool { return r.inForbids()[entity{"Role", stored.Metadata.Name}] }
	settings := findLooserMemberships("member", members(stored.Spec), members(other.Spec), isForbidden)
	if stored.Spec.Protected && !other.Spec.Protected {
		settings = append(settings, "spec.protected")
	}
	return settings
}

func (r *restrictionReview) findLooserInCluster(stored, other manifest.ClusterSpec) (settings []string) {
	protectsUsers := func(s manifest.ClusterSpec) bool {
		if s.ProtectedUsers != nil {
			return *s.ProtectedUsers
		}
		return r.after.Has(raftfsm.FeatureProtectedUsers)
	}
	if protectsUsers(stored) && !protectsUsers(other) {
		settings = append(settings, "spec.protectedUsers")
	}
	for _, label := range stored.ProtectedLabels {
		if !slices.Contains(other.ProtectedLabels, label) && !slices.Contains(other.ProtectedLabels, raftfsm.AnyLabel) {
			settings = append(settings, "spec.protectedLabels: "+label)
		}
	}
	return settings
}

func (r *restrictionReview) findLooserInAgent(stored, other raftfsm.Agent) []string {
	isForbidden := func(role string) bool { return r.inForbids()[entity{"Role", role}] }
	// An app that no agent lists has the full rights of its users.
	isConfined := func(client string) bool {
		_, isMoved := r.after.AgentOfClient(client)
		return !isMoved && !identity.NamesWorkload(r.before, client)
	}
	settings := slices.Concat(
		findLooserMemberships("role", stored.Roles, other.Roles, isForbidden),
		findLooserMemberships("client", stored.Clients, other.Clients, isConfined),
	)
	if other.SelfServiceMillis > stored.SelfServiceMillis {
		settings = append(settings, "spec.selfService")
	}
	return slices.Concat(settings, findLooserLimits("spec.limits", stored.Limits, other.Limits), r.findLooserTags(stored.Labels, other.Labels))
}

// findLooserTags compares the labels of an agent, which Cedar reads as tags. Any other value can escape a forbid that reads the tag, and
// a new one can meet a permit.
func (r *restrictionReview) findLooserTags(stored, other map[string]string) []string {
	isLooser := map[string]bool{}
	for _, key := range slices.Concat(slices.Collect(maps.Keys(stored)), slices.Collect(maps.Keys(other))) {
		storedValue, isStored := stored[key]
		otherValue, isInOther := other[key]
		if storedValue == otherValue && isStored == isInOther {
			continue
		}
		for p := range r.after.Policies() {
			if !p.Shadow && strings.Contains(p.Cedar, "Tag("+strconv.Quote(key)) && (isInOther || policy.Restricts(p)) {
				isLooser["metadata.labels."+key] = true
			}
		}
	}
	return keysOfTrue(isLooser)
}

// findLooserMemberships counts every added membership, and a removed one if a restriction depends on it.
func findLooserMemberships(noun string, stored, other []string, isForbidden func(name string) bool) (settings []string) {
	for _, name := range other {
		if !slices.Contains(stored, name) {
			settings = append(settings, "adds the "+noun+" "+name)
		}
	}
	for _, name := range stored {
		if !slices.Contains(other, name) && isForbidden(name) {
			settings = append(settings, "removes the "+noun+" "+name)
		}
	}
	return settings
}

func (r *restrictionReview) findLooserInUpstream(storedDocument, otherDocument *manifest.Upstream) []string {
	stored, other := storedDocument.Record(), otherDocument.Record()
	isLooser := map[string]bool{
		"spec.pin":          stored.Pin && !other.Pin,
		"spec.record":       recordsLess(stored.Recording, other.Recording, r.now),
		"spec.userData":     stored.UserData && !other.UserData,
		"spec.allowService": stored.UserData && !stored.AllowService && other.AllowService,
		"spec.actAsUser":    stored.ActAsUser && !other.ActAsUser,
		"spec.onStale":      stored.StaleMillis == raftfsm.StaleRefuse && other.StaleMillis != raftfsm.StaleRefuse,
		"spec.regions":      addsRegions(stored.Regions, other.Regions),
	}
	for key, value := range stored.Labels {
		if otherValue, has := other.Labels[key]; !has || otherValue != value {
			isLooser["metadata.labels."+key] = r.inForbids()[entity{"Label", key + "=" + value}]
		}
	}
	settings := append(keysOfTrue(isLooser), findLooserLimits("spec.limits", stored.Limits, other.Limits)...)
	for _, tool := range slices.Sorted(maps.Keys(stored.ToolLimits)) {
		settings = append(settings, findLooserLimits("spec.toolLimits."+tool, stored.ToolLimits[tool], other.ToolLimits[tool])...)
	}
	return settings
}

func findLooserLimits(field string, stored, other raftfsm.Limits) []string {
	return keysOfTrue(map[string]bool{
		field + ".perMinute":   raisesBound(stored.PerMinute, other.PerMinute),
		field + ".perDay":      raisesBound(stored.PerDay, other.PerDay),
		field + ".atOnce":      raisesBound(stored.AtOnce, other.AtOnce),
		field + ".clusterWide": stored.ClusterWide && !other.ClusterWide,
	})
}

func keysOfTrue(m map[string]bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(key string) bool { return !m[key] })
}

// raisesBound compares two upper bounds, of which 0 means none.
func raisesBound[N uint32 | int64](stored, other N) bool {
	return stored != 0 && (other == 0 || other > stored)
}

// addsRegions compares two lists of regions, of which an empty one means all.
func addsRegions(stored, other []string) bool {
	isNew := func(region string) bool { return !slices.Contains(stored, region) }
	return len(stored) > 0 && (len(other) == 0 || slices.ContainsFunc(other, isNew))
}

func recordsLess(stored, other raftfsm.Recording, now time.Time) bool {
	if stored.ModeAt(now) == "" {
		return false
	}
	keepsFewerCalls := other.Mode != stored.Mode && other.Mode != raftfsm.RecordCalls
	stopsSooner := raisesBound(other.EndTime, stored.EndTime)
	return keepsFewerCalls || stopsSooner
}
