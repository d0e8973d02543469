package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
)

// auditRefusedSignIn returns login.Config.OnRefusal. A refused sign-in stores no user, so only this record tells the helpdesk their id.
func auditRefusedSignIn(log *audit.Log, denials *audit.Denials) func(ctx context.Context, user, reason string) {
	return func(ctx context.Context, user, reason string) {
		r := audit.Record{
			Time: time.Now(), ID: rand.Text(), Kind: auditrecord.KindLogin, User: user, Address: audit.AddressOf(forward.ClientAddress(ctx)),
			Decision: auditrecord.Denied, Reason: reason, Change: "refuse sign-in", Subject: "user/" + user,
		}
		if counted, ok := denials.Count(audit.DeniedCaller{Kind: auditrecord.KindLogin}, &r); ok {
			r.Reason = counted
			log.Note(r)
		}
	}
}

// auditLocalToken returns authserver.Config.RecordLocalToken.
func auditLocalToken(log *audit.Log) func(context.Context, *authserver.AccessToken) error {
	return func(ctx context.Context, t *authserver.AccessToken) error {
		origin := cmp.Or(t.Authorization, t.GatewayToken)
		return log.Append(ctx, audit.Record{
			ID: rand.Text(), Kind: auditrecord.KindLogin, Agent: t.Agent, User: t.User, Token: origin, Stale: true,
			Address: audit.AddressOf(forward.ClientAddress(ctx)), Change: "issue local token", Subject: "token/" + origin,
		})
	}
}
