package permit

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
)

// Limits on caller-supplied content in an audit record: the bytes of a text, and the number of policy names.
const (
	maxRecordedText     = 1024
	maxRecordedPolicies = 32
)

var errNotRecorded = errors.New("the call cannot be recorded in the audit log, so it was not made")

// Log is the audit log.
type Log interface {
	// Append returns once the record is written.
	Append(context.Context, audit.Record) error
	// Note writes a record without waiting.
	Note(audit.Record)
}

// Auditor writes the gateway's audit records.
type Auditor struct {
	Log Log
	// Denials keeps a caller who is refused again and again from filling the log.
	Denials *audit.Denials
	// RecordArguments adds the arguments of allowed calls to their records.
	RecordArguments bool
	ContentBudget   ContentBudget
	Logger          *slog.Logger
}

func (a *Auditor) newRecord(req *pipeline.Request, trace, verdict string, decision policy.Decision) audit.Record {
	r := audit.Record{
		Time: time.Now(), ID: rand.Text(), Kind: auditrecord.KindUse,
		Agent: req.Caller.Agent.Name, User: req.Caller.UserID(), Act: req.Caller.Act, Token: req.Caller.Token,
		Address: audit.AddressOf(req.Client.AuditAddr), Upstream: req.Upstream.Name, Method: req.Method(), Era: req.Client.Era,
		Decision: verdict, Policies: decision.Policies[:min(len(decision.Policies), maxRecordedPolicies)], Shadow: decision.Shadow,
		Trace: trace, ClientName: req.Client.Name(),
	}
	r.SetWorkload(req.Caller.Workload.ID(), req.Caller.Workload.ClaimsJSON())
	if g := decision.Guarding; g != nil && g.Earlier != nil {
		r.After = g.Earlier.Item.String()
	}
	m := req.Message
	if m == nil {
		return r
	}
	r.Item = pipeline.Truncate(m.Item(), maxRecordedText)
	if trace == "" {
		r.Trace = traceID(m.Meta.TraceParent)
	}
	if m.Arguments == nil {
		return r
	}
	// Every record of the call gets the hash of the masked arguments. A reader who has those from one record could otherwise test guesses
	// at the secret against the hash in another.
	arguments := a.maskArguments(req)
	r.Masked = arguments.isMasked
	if r.Masked {
		r.ArgumentsSHA256 = sha256.Sum256(arguments.text)
	} else {
		r.ArgumentsSHA256 = sha256.Sum256(m.Arguments)
	}
	// The arguments of a refused call are omitted, because they have not been redacted.
	if a.RecordArguments && verdict == auditrecord.Allowed && len(m.Arguments) <= auditrecord.MaxContent {
		r.Arguments = auditrecord.Content(arguments.text)
	}
	return r
}

// recordUse writes the audit record of an allowed request, and waits for the write. The credential must not be sent if this fails.
func (a *Auditor) recordUse(ctx context.Context, r audit.Record) error {
	if err := a.Log.Append(ctx, r); err != nil {
		a.Logger.Error("a call was refused because it could not be recorded", "error", err)
		const advice = "try again later; an operator has to free disk space for the audit log"
		e := pipeline.Failure(pipeline.Refused, mcp.CodeInternal, errNotRecorded.Error(), advice)
		e.Err = errNotRecorded
		return e
	}
	return nil
}

// newRecord returns the audit record of a decision on the authorized request.
func (d *Authorized) newRecord(verdict string) audit.Record {
	r := d.authority.cfg.Auditor.newRecord(d.req, d.out.Outcome.Trace, verdict, d.decision)
	r.Checks = d.checked.Notes
	return r
}

// RecordStream audits a client's stream at /mcp. The stream uses no credential, so it does not wait for the write.
func (d *Authorized) RecordStream() {
	r := d.newRecord(auditrecord.Allowed)
	d.authority.cfg.Auditor.Log.Note(r)
	d.out.Outcome.RecordID = r.ID
	d.out.Outcome.IsUse = true
}

// newDenial returns the record of a refusal. Its JSON-RPC error code decides whether the user's list of calls shows the reason.
func (d *Authorized) newDenial(code int) audit.Record {
	r := d.newRecord(auditrecord.Denied)
	if code != 0 {
		r.Code = strconv.Itoa(code)
	}
	return r
}

// recordDenial audits a refusal. The refusal stands even if the record cannot be written.
func (d *Authorized) recordDenial(code int, reason string) {
	d.appendDenial(d.newDenial(code), reason)
}

// recordError is recordDenial for an error. The record gets no code if the error has details that the caller is not told, such as the
// address of a check.
func (d *Authorized) recordError(err error) {
	d.recordDenial(pipeline.CodeIfDisclosed(d.req, err), err.Error())
}

// recordRefusal audits a request for which a token endpoint has given no credential.
func (d *Authorized) recordRefusal(code int, failure error, refusal string) {
	d.appendDenial(d.newRefusedDenial(code, refusal), failure.Error())
}

func (d *Authorized) newRefusedDenial(code int, refusal string) audit.Record {
	r := d.newDenial(code)
	r.Refusal = pipeline.Truncate(d.authority.redactRefusal(d.req, refusal, nil), maxRecordedText)
	d.out.Outcome.Refusal = r.Refusal
	return r
}

// recordOverLimit audits a call that a limit has refused.
func (d *Authorized) recordOverLimit(code int, cause error) {
	r := d.newDenial(code)
	d.appendDenialOf(audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: r.Agent, IsOverLimit: true}, r, cause.Error())
}

func (d *Authorized) appendDenial(r audit.Record, reason string) {
	d.appendDenialOf(audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: r.Agent}, r, reason)
}

func (d *Authorized) appendDenialOf(who audit.DeniedCaller, r audit.Record, reason string) {
	// A refused call gets no outcome record, so this one has its duration. The wait for an approver is not the gateway's time.
	if auditrecord.IsCall(r.Method) && r.Approval == "" && !d.out.Outcome.IsUse {
		r.Micros = r.Time.Sub(d.req.Began).Microseconds()
	}
	d.out.Outcome.IsDenialCounted = true
	if d.authority.cfg.Auditor.appendDenial(who, r, reason) {
		d.out.Outcome.RecordID = r.ID
		d.req.AnnounceRecord(r.ID)
	}
}

// RecordInvalidToken audits a request whose token is not valid, so that operators can find clients that still use a revoked token. upstream
// is the name in the request's path.
func (a *Auditor) RecordInvalidToken(req *pipeline.Request, upstream string, cause error) {
	r := audit.Record{
		Time: time.Now(), ID: rand.Text(), Kind: auditrecord.KindUse, Decision: auditrecord.Denied, Code: strconv.Itoa(mcp.CodeDenied),
		Address: audit.AddressOf(req.Client.AuditAddr), Upstream: pipeline.Truncate(upstream, 64), Method: req.HTTPMethod,
		ClientName: req.Client.Name(),
	}
	who := audit.DeniedCaller{Kind: auditrecord.KindUse}
	if known, ok := errors.AsType[*identity.RefusedError](cause); ok {
		r.Agent = known.Agent
		r.User = known.User
		r.Token = known.Token
		r.SetWorkload(known.Workload.ID(), known.Workload.ClaimsJSON())
		who.Token = known.Token
		// Any customer of a platform can have it issue new tokens without end, so workloads share allowances: one for each agent, and one
		// for all workloads that no agent lists.
		if known.Workload != nil {
			who.Agent = known.Agent
			who.Token = known.Workload.Claim(workloadclaim.Provider) + " token"
		}
	}
	a.appendDenial(who, r, cause.Error())
}

func (a *Auditor) appendDenial(who audit.DeniedCaller, r audit.Record, reason string) (recorded bool) {
	r.Reason = pipeline.Truncate(reason, maxRecordedText)
	r.Reason, recorded = a.Denials.Count(who, &r)
	if !recorded {
		return false
	}
	if err := a.Log.Append(context.Background(), r); err != nil {
		a.Logger.Error("a refusal could not be recorded", "error", err)
	}
	return true
}

// RecordOutcome writes the audit record that says how an allowed request ended. It does nothing if the request never got a credential.
func (a *Auditor) RecordOutcome(req *pipeline.Request, outcome *pipeline.Outcome, bytes int64) {
	if !outcome.IsUse {
		return
	}
	now := time.Now()
	r := audit.Record{
		Time: now, ID: outcome.RecordID, Kind: auditrecord.KindOutcome, Agent: req.Caller.Agent.Name, User: req.Caller.UserID(),
		Address: audit.AddressOf(req.Client.AuditAddr), Upstream: req.Upstream.Name, Method: req.Method(),
		Redactions: outcome.Redactions, Status: string(cmp.Or(outcome.Status, pipeline.OK)), Code: outcome.Code,
		Error: pipeline.Truncate(outcome.Problem, maxRecordedText), Micros: now.Sub(req.Began).Microseconds(), Bytes: bytes,
		Checks: outcome.Checks, StalenessMillis: outcome.StalenessMillis, Stale: outcome.Stale,
		Refusal: pipeline.Truncate(outcome.Refusal, maxRecordedText), Workload: req.Caller.Workload.ID(),
		Cause: outcome.Cause, Unsent: outcome.IsUnsent,
	}
	if req.Message != nil {
		r.Item = pipeline.Truncate(req.Message.Item(), maxRecordedText)
	}
	if outcome.Transcript != nil {
		a.addTranscript(&r, req, outcome)
	}
	a.Log.Note(r)
}

// traceID returns the trace id of a W3C traceparent, or "".
func traceID(traceparent string) string {
	if traceparent == "" {
		return ""
	}
	parts := strings.Split(traceparent, "-")
	if len(parts) != 4 || len(parts[1]) != 32 {
		return ""
	}
	if _, err := hex.DecodeString(parts[1]); err != nil {
		return ""
	}
	return parts[1]
}
