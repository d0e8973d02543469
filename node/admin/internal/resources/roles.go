package resources

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) roles() resource[manifest.Role] {
	return resource[manifest.Role]{
		kind:    manifest.KindRole,
		writers: route.Security,
		plan: func(ctx context.Context, v raftfsm.View, d *manifest.Role) (p plan[manifest.Role], err error) {
			command := &raftfsm.PutRole{Time: a.Now(), Role: d.Record()}
			next := &command.Role
			hook := webhook{field: "/spec/approvalWebhook", secretID: raftfsm.RoleWebhookSecret(d.Metadata.Name)}
			if old, exists := v.Role(next.Name); exists {
				hook.generation = old.WebhookGeneration
			}
			next.WebhookGeneration, command.Webhook, err = hook.seal(ctx, a.Control, v, d.Spec.ApprovalWebhook)
			if err != nil {
				return p, err
			}
			p, err = planned(v, manifest.RoleOf(next), command)
			p.warnings = d.Warnings()
			if command.Webhook != nil {
				p.command = command
				p.secretChanged = true
			}
			for agent := range v.Agents() {
				if protectedByRole(next, agent) {
					p.warnings = append(p.warnings, a.earlierAccessWarnings(v, agent.Name)...)
				}
			}
			return p, err
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteRole{Name: name} },
	}
}
