package downstream

import (
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// takeOverIfOutdated returns the session in which to serve a request that names a session at the upstream.
//
// If that session is older than its account or key, the gateway takes it over: from then on it keeps the client's session itself, as at
// /mcp, and calls run in a pooled session. The client keeps its session id, because the official SDKs do not recover from a 404. Nothing
// is stored, since each node comes to the same result from the id and the replicated state.
func (s *Sessions) takeOverIfOutdated(req *pipeline.Request, passed *pipeline.Session, name string) *pipeline.Session {
	change := s.state.Read().AccountAfter(passed.Mark(), req.Upstream, req.Caller.UserID())
	if change == raftfsm.AccountKept || (change == raftfsm.AccountReplaced && s.mayBelongToRunningCall(req)) {
		return passed
	}
	return &pipeline.Session{LocalID: name, Version: passed.Version, Capabilities: passed.Capabilities, Index: passed.Index, Outdated: passed}
}

// mayBelongToRunningCall reports whether a message must still reach an outdated session, so that a call or task which began there can
// finish. A cancellation also finds the calls in pooled sessions that way.
func (s *Sessions) mayBelongToRunningCall(req *pipeline.Request) bool {
	if req.Method() == "response" {
		_, answersPooledSession := pipeline.LocationIn(req.Message.ID)
		return !answersPooledSession
	}
	if req.IsTaskRequest() {
		task, err := s.sealer.OpenTask(req, req.Message.TaskID)
		return err == nil && task.Session == pipeline.Location{}
	}
	return req.Is("notifications/cancelled") || s.sealer.ResumesCall(req)
}
