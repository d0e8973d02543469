package resources

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// settings defines the singleton Cluster resource. Writing it needs the admin role "security", because it sets the public URL and what is
// protected from operators.
func (a *API) settings() resource[manifest.Cluster] {
	return resource[manifest.Cluster]{
		kind:    manifest.KindCluster,
		writers: route.Security,
		plan: func(ctx context.Context, v raftfsm.View, d *manifest.Cluster) (plan[manifest.Cluster], error) {
			return planSettings(ctx, a.Control, a.Now(), v, d)
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteSettings{Name: name} },
	}
}

func planSettings(
	ctx context.Context, control route.Sealer, now int64, v raftfsm.View, d *manifest.Cluster,
) (plan[manifest.Cluster], error) {
	if len(d.Spec.AllowedOrigins) > 0 && !v.Has(raftfsm.FeatureAllowedOrigins) {
		return plan[manifest.Cluster]{}, needsUpgrade(raftfsm.FeatureAllowedOrigins, "allowedOrigins")
	}
	if d.Spec.EventWebhook.Given() && !v.Has(raftfsm.FeatureEventWebhook) {
		return plan[manifest.Cluster]{}, needsUpgrade(raftfsm.FeatureEventWebhook, "eventWebhook")
	}
	command := &raftfsm.PutSettings{Time: now, Settings: d.Record()}
	if command.Settings.NoAuditCopies && !v.Has(raftfsm.FeatureAuditCopies) {
		return plan[manifest.Cluster]{}, needsUpgrade(raftfsm.FeatureAuditCopies, "auditCopies")
	}
	var notes []string
	if command.Settings.UnprotectedUsers && !v.Has(raftfsm.FeatureProtectedUsers) { // files for 0.8.0 may have it, and must still apply
		command.Settings.UnprotectedUsers = false
		notes = append(notes, "protectedUsers: false cannot be stored until the upgrade from "+raftfsm.FeatureProtectedUsers.LastReleaseWithout()+
			" is finished, and the default is then true: apply it again afterwards")
	}
	approvals := webhook{field: "/spec/approvalWebhook", secretID: raftfsm.ApprovalWebhookSecret}
	events := webhook{field: "/spec/eventWebhook", secretID: raftfsm.EventWebhookSecret}
	if old, exists := v.Settings(); exists {
		approvals.generation = old.WebhookGeneration
		events.generation = old.EventWebhookGeneration
	}
	var err error
	command.Settings.WebhookGeneration, command.Webhook, err = approvals.seal(ctx, control, v, d.Spec.ApprovalWebhook)
	if err != nil {
		return plan[manifest.Cluster]{}, err
	}
	command.Settings.EventWebhookGeneration, command.EventWebhook, err = events.seal(ctx, control, v, d.Spec.EventWebhook)
	if err != nil {
		return plan[manifest.Cluster]{}, err
	}
	p, err := planned(v, manifest.ClusterOf(&command.Settings), command)
	if command.Webhook != nil || command.EventWebhook != nil {
		p.command = command
		p.secretChanged = true
	}
	p.notes = slices.Concat(notes, publicURLNotes(v, &command.Settings), d.Notes())
	p.warnings = slices.Concat(d.Warnings(), longerAllowanceWarnings(v, &command.Settings), p.notes)
	return p, err
}

// webhook is the stored URL of a webhook. Generation 0 means that there is none.
type webhook struct {
	field      string // the JSON pointer in the document
	secretID   string
	generation uint64
}

// seal returns the generation of the given URL, and the sealed URL if it is new. For callers who may only do a dry run it never compares
// the URL with the stored one, so that they cannot test guesses.
func (w webhook) seal(
	ctx context.Context, control route.Sealer, v raftfsm.View, given manifest.Secret,
) (generation uint64, _ []byte, _ error) {
	address := given.Value()
	mayCompare := route.Security.Permits(route.Caller(ctx).Role)
	switch {
	case !given.Given():
		return 0, nil, nil
	case address.Empty() && w.generation == 0:
		return 0, nil, secretNeeded(w.field, "none is stored")
	case address.Empty(), w.generation != 0 && !mayCompare:
		return w.generation, nil, nil
	}
	if stored, ok := v.Secret(w.secretID); ok {
		if kept, err := control.Open(stored.Sealed, controlBinding(w.secretID, stored.Generation)); err == nil && kept.Equal(address) {
			return w.generation, nil, nil
		}
	}
	sealed, err := control.Seal(address, controlBinding(w.secretID, w.generation+1))
	return w.generation + 1, sealed, err
}
