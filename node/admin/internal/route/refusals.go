package route

import (
	"context"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// maxRefusalText limits each text in the record of a refusal, because the caller chooses parts of it.
const maxRefusalText = 512

// auditForbidden is a huma.Transformer that audits every 403 response, so that no check of a role can forget to do so.
func (s *Server) auditForbidden(ctx huma.Context, _ string, body any) (any, error) {
	if problem, ok := body.(*huma.ErrorModel); ok && problem.Status == http.StatusForbidden {
		s.AuditRefusal(ctx.Context(), ctx.Operation().OperationID, ctx.URL().Path, problem.Detail)
	}
	return body, nil
}

// AuditRefusal records a request that was refused for its token or role. The refusal stands even if the record cannot be written.
func (s *Server) AuditRefusal(ctx context.Context, operation, subject, problem string) {
	reason, _, _ := strings.Cut(problem, ": ") // drop the advice after the colon
	s.AuditRefusalInFull(ctx, operation, subject, reason)
}

// AuditRefusalInFull is AuditRefusal for a problem whose cause may follow a colon.
func (s *Server) AuditRefusalInFull(ctx context.Context, operation, subject, problem string) {
	clip := func(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxRefusalText)], "") }
	who := Caller(ctx)
	now := s.Clock()
	denied := audit.DeniedCaller{Kind: auditrecord.KindAdmin, Token: who.TokenID}
	reason, ok := s.Denials.Count(denied, &audit.Record{Time: now, Reason: clip(problem)})
	if !ok {
		return
	}
	r := who.AuditRecord()
	r.Time, r.ID, r.Kind, r.Decision = now, NewID("ad"), auditrecord.KindAdmin, auditrecord.Denied
	r.Change, r.Subject, r.Reason = operation, clip(subject), reason
	if err := s.Audit.Append(context.WithoutCancel(ctx), r); err != nil {
		s.Log.WarnContext(ctx, "cannot audit a refused admin request", "error", err)
	}
}
