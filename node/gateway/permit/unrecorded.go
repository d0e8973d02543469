package permit

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/transport"
)

// RecordIfUnrecorded audits the failure of a client's call that no step has audited, such as one that names an unknown server. Every
// failure passes here before the client gets it, so a new way to fail cannot go without a record.
func (a *Authority) RecordIfUnrecorded(req *pipeline.Request, out *pipeline.Response, err error) {
	isAuthenticated := out.Guard != nil
	hasRecord := out.Outcome.RecordID != "" || out.Outcome.IsDenialCounted
	mayBeCall := auditrecord.IsCall(req.Method()) || req.Method() == http.MethodPost // the latter was refused before its body was parsed
	if !isAuthenticated || hasRecord || !mayBeCall || req.Subrequest || errors.Is(err, errNotRecorded) {
		return
	}
	mayHaveReachedOtherNode := out.Outcome.Status == pipeline.Forwarded && !errors.As(err, new(*transport.PeerDialError))
	failure := out.Describe(req, err)
	if mayHaveReachedOtherNode || failure.Status == pipeline.Cancelled || failure.Status == pipeline.OK {
		return
	}
	d := Authorized{authority: a, req: req, out: out}
	if req.Upstream == nil { // the reason has the unknown name, which must not take a server's place in the usage totals
		unrouted := *req
		unrouted.Upstream = pipeline.AllUpstreams()
		d.req = &unrouted
	}
	reason := cmp.Or(failure.Err, error(failure)).Error()
	code := 0
	if reason == failure.Message { // as in recordError
		code = cmp.Or(failure.Code, mcp.CodeDenied)
	}
	d.recordDenial(code, reason)
}
