package adminconsole

import (
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// recording is what a server records at present.
type recording struct {
	Mode string // empty if the server records nothing
	End  time.Time
	// Switch starts a recording of failures, or stops the present recording.
	Switch action
}

// RecordingOf returns what a server records, or nil if the server cannot be read.
func (q *request) RecordingOf(name string) (_ *recording, err error) {
	found, etag, _ := q.api.Get(q.ctx, manifest.KindUpstream, name) // records outlive their server
	u, ok := found.(*manifest.Upstream)
	if !ok {
		return nil, nil
	}
	stored := u.Spec.Recording()
	r := &recording{Mode: string(stored.ModeAt(time.Now()))}
	if stored.EndTime != 0 {
		r.End = time.UnixMilli(stored.EndTime)
	}
	if r.Mode == "" {
		r.Switch, err = q.Action("upstreams/record", "Record failures for an hour", "name", name, versionField, etag)
	} else {
		r.Switch, err = q.Action("upstreams/record", "Stop recording", "name", name, "stop", "yes", versionField, etag)
	}
	return r, err
}

// switchRecording records a server's failures for an hour, or stops its recording.
func switchRecording(q *request) error {
	name := q.Value("name")
	draft, err := q.openDraft(manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	spec := &draft.Resource.(*manifest.Upstream).Spec
	p := proposal{
		Resource: draft.Resource, ETag: draft.ETag, Next: link("upstreams/show", "name", name),
		Command: "sallyport set server " + shellWord(name),
	}
	switch {
	case q.Value("stop") != "":
		spec.Record, spec.RecordUntil = "", ""
		p.Title = "Stop recording at " + name
		p.Summary = "Calls are still audited, without their arguments and results."
		p.Command += " --unset record --unset recordUntil"
	case spec.Recording().ModeAt(time.Now()) != "": // a page that was opened earlier must not shorten a lasting recording
		return refuse(http.StatusConflict, name+" is being recorded already, so nothing was changed. Its page shows until when.")
	default:
		spec.Record = "failures"
		spec.RecordUntil = time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		p.Title = "Record failures at " + name
		p.Summary = "Auditors will see what the next hour's failed calls sent and got. People are told so in their list of servers."
		p.Command += " record=failures recordUntil=1h"
	}
	return q.propose(p)
}
