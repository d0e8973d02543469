package resources

import (
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func recordingOf(v raftfsm.View, upstream string) raftfsm.Recording {
	if u, ok := v.Upstream(upstream); ok {
		return u.Recording
	}
	return raftfsm.Recording{}
}

// keepRecording copies the stored recording into a document that names none, if the caller may not stop it. Otherwise the pipelines of
// operators and teams would fail whenever somebody records. An edit by hand and a rollback omit the fields on purpose, and are refused.
func (e *edit) keepRecording(who route.Principal, v raftfsm.View, document manifest.Resource) (notes []string) {
	u, isUpstream := document.(*manifest.Upstream)
	stored, exists := v.Upstream(e.Name)
	if !isUpstream || !exists || u.Spec.Record != "" || route.Security.Permits(who.Role) || who.ByHand || e.undoes != nil {
		return nil
	}
	// A reader may be previewing files that an owner will apply, and must see that they would stop a lasting recording.
	if e.Forbidden != "" && e.team == nil && stored.Recording.EndTime == 0 {
		return nil
	}
	spec := UpstreamDocument(v, stored).Spec
	u.Spec.Record, u.Spec.RecordUntil = spec.Record, spec.RecordUntil
	if stored.Recording.ModeAt(time.Now()) == "" {
		return nil
	}
	return []string{"keeps recording " + string(spec.Record) + ", unless this is applied with the role " + route.RoleList(route.Security)}
}

// onlySwitchesTemporaryRecording reports whether a command does nothing but start, change or stop a recording that has an end.
func onlySwitchesTemporaryRecording(v raftfsm.View, c raftfsm.Command) bool {
	lasts := func(r raftfsm.Recording) bool { return r.Mode != "" && r.EndTime == 0 }
	put, ok := c.(*raftfsm.PutUpstream)
	return ok && put.OnlyRecording && !lasts(put.Upstream.Recording) && !lasts(recordingOf(v, put.Upstream.Name))
}

// checkRecordingChange lets only the role security start, change or stop a recording. Deleting the upstream counts as stopping, because it
// could be created again without one. Any role may remove an expired recording.
func checkRecordingChange(role wire.Role, v raftfsm.View, c raftfsm.Command, now time.Time) error {
	var name string
	var next raftfsm.Recording
	switch c := c.(type) {
	case *raftfsm.PutUpstream:
		name = c.Upstream.Name
		next = c.Upstream.Recording
	case *raftfsm.DeleteUpstream:
		name = c.Name
	default:
		return nil
	}
	old := recordingOf(v, name)
	if route.Security.Permits(role) || old == next || (old.ModeAt(now) == "" && next.ModeAt(now) == "") {
		return nil
	}
	return huma.Error403Forbidden("this starts, changes or stops the recording of calls at server " + name +
		": keep spec.record and spec.recordUntil as they are stored, or use a token of the role " + route.RoleList(route.Security))
}

// noteRecording says what a change of an upstream's recording means.
func (e *edit) noteRecording(before, after raftfsm.View, now time.Time) {
	u, ok := e.result.(*manifest.Upstream)
	if !ok {
		return
	}
	switch old, next := recordingOf(before, e.Name), recordingOf(after, e.Name); {
	case old == next:
	case next.ModeAt(now) != "":
		e.addNotes(u.Spec.RecordingNotice())
	case next.Mode != "":
		e.addNotes("records nothing, because spec.recordUntil has passed: to record, set a later time or remove that field")
	case old.ModeAt(now) != "":
		e.addNotes("stops recording calls: the recorded content stays in the audit log until retention ends")
	}
}
