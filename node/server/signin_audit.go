package server

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/forward"
)

// auditRefusedSignIn returns login.Config.OnRefusal. A refused sign-in stores no user, so only this record tells the helpdesk their id.
func auditRefusedSignIn(log *audit.Log, denials *audit.Denials) func(ctx context.Context, user, reason string) {
	return func(ctx context.Context, user, reason string) {
		r := audit.Record{
			Time: time.Now(), ID: rand.Text(), Kind: audit.KindLogin, User: user, Address: audit.AddressOf(forward.ClientAddress(ctx)),
			Decision: audit.Denied, Reason: reason, Change: "refuse sign-in", Subject: "user/" + user,
		}
		if counted, ok := denials.Count(audit.DeniedCaller{Kind: audit.KindLogin}, &r); ok {
			r.Reason = counted
			log.Note(r)
		}
	}
}
