package permit

import (
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file adds the content of tool calls to their audit records, at upstreams with spec.record. If all calls are recorded, the arguments
// are in the use record, which is written before they leave the node. If only failures are, the arguments wait for the outcome.

// ContentBudget decides whether the audit log has room for content.
type ContentBudget interface {
	Admit(size int) bool
}

// newTranscript returns the transcript for the reply to a request, or nil if that is not recorded.
func newTranscript(req *pipeline.Request) *pipeline.Transcript {
	mode := req.Upstream.Recording.ModeAt(req.Began)
	if mode == "" {
		return nil
	}
	t := &pipeline.Transcript{OnlyFailure: mode != raftfsm.RecordCalls, Answers: req, Limit: searchedContent}
	switch {
	case req.Is("tools/call"):
		t.Tool = req.Message.Name
	case req.IsTaskRequest():
		t.Tool = req.Tasks[0].Tool
	default:
		return nil
	}
	return t
}

// beginRecording starts the transcript of an allowed request. It must follow every step that changes the arguments.
func (d *Authorized) beginRecording(use *audit.Record) {
	auditor := d.authority.cfg.Auditor
	arguments := auditor.maskArguments(d.req)
	t := newTranscript(d.req)
	d.out.Outcome.Transcript = t
	d.out.Outcome.ArgumentSecrets = arguments.secrets
	if t == nil || use.Arguments != nil { // with --audit-arguments, the record has them already
		return
	}
	if t.OnlyFailure {
		t.Arguments = arguments.text
		t.AreArgumentsMasked = arguments.isMasked
		return
	}
	auditor.addContent(use, auditrecord.Content(arguments.text), nil)
}

// RecordResumed makes the outcome of a resumed stream record the reply to an earlier request, if the upstream records calls.
func RecordResumed(earlier *pipeline.Request, outcome *pipeline.Outcome) {
	outcome.Transcript = newTranscript(earlier)
}

// RecordTaskNotification records the result in a filtered notifications/tasks, if the upstream records calls. A subscription can last for
// days and carry many results, so each gets records of its own, under the setting that is in effect when it arrives.
func (p *Permit) RecordTaskNotification(body []byte) {
	now := time.Now()
	u, ok := p.authority.cfg.State.Read().Upstream(p.req.Upstream.Name)
	if !ok || u.Recording.ModeAt(now) == "" {
		return
	}
	status := mcp.ObjectOrEmpty(body).Get("params")
	t := &pipeline.Transcript{OnlyFailure: u.Recording.Mode != raftfsm.RecordCalls, Limit: searchedContent}
	t.SetTaskStatus(status)
	if t.Result() == nil || (t.OnlyFailure && !t.HasTaskFailed()) {
		return
	}
	handle, _ := mcp.ObjectOrEmpty(status).Text("taskId")
	for _, task := range p.req.Tasks {
		if task.Handle == handle {
			t.Tool = task.Tool
		}
	}
	notification := *p.req
	notification.Began = now
	notification.Message = &mcp.Message{Kind: mcp.Notification, Method: "notifications/tasks"}
	use := p.record
	use.ID = rand.Text()
	use.Time = now
	use.Method = notification.Method()
	auditor := p.authority.cfg.Auditor
	auditor.Log.Note(use)
	auditor.RecordOutcome(&notification, &pipeline.Outcome{RecordID: use.ID, IsUse: true, Transcript: t}, int64(len(body)))
}

// addTranscript adds a call's content to the record of its outcome.
func (a *Auditor) addTranscript(r *audit.Record, req *pipeline.Request, outcome *pipeline.Outcome) {
	t := outcome.Transcript
	hasFailed := r.Failed() || t.HasTaskFailed()
	if t.OnlyFailure && !hasFailed {
		return
	}
	result := maskContent(req, t.Result(), outcome.ArgumentSecrets)
	r.Masked = t.AreArgumentsMasked || result.isMasked
	r.Item = pipeline.Truncate(t.Tool, maxRecordedText)
	a.addContent(r, auditrecord.Content(t.Arguments), auditrecord.Content(result.text))
	// If the record has an error of the gateway, such as a broken connection, the result does not say why the call failed.
	if hasFailed && r.Result != nil && r.Error == "" {
		r.Refusal = pipeline.Truncate(textfile.Visible(pipeline.ErrorText(result.text)), maxExcerpt)
	}
}

func (a *Auditor) addContent(r *audit.Record, arguments, result json.RawMessage) {
	if size := len(arguments) + len(result); size > 0 && !a.ContentBudget.Admit(size) {
		r.ContentOmitted = true
		return
	}
	r.Arguments = arguments
	r.Result = result
}
