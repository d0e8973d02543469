package adminconsole

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

// eventWebhookCondition returns whether the webhook for events works, or nil if there is none.
func (q *request) eventWebhookCondition() (*health.Condition, error) {
	settings, _, err := q.clusterSettings()
	if err != nil || !settings.Spec.EventWebhook.Given() {
		return nil, err
	}
	overview, err := q.api.Overview(q.ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range overview.Conditions {
		if c.Kind == health.EventWebhook {
			return &c.Condition, nil
		}
	}
	return &health.Condition{State: health.Unknown, Message: "the leader has not reported on the webhook", Remedy: "Reload this page."}, nil
}

func setEventWebhook(q *request) error {
	address := q.secret("eventWebhook")
	if !address.Given() {
		return invalidField("eventWebhook", "enter the URL of an incoming webhook, such as https://hooks.slack.com/services/T0/B0/X.")
	}
	return q.proposeEventWebhook(address, proposal{
		Title: "Set the webhook for events", Notice: "The webhook is saved. A new URL gets a first message now.",
		Summary: "The webhook gets the names of all failing and recovered conditions, and of all new or changed tools.",
		Command: "sallyport set cluster eventWebhook.valueFrom.env=WEBHOOK_URL",
	})
}

func removeEventWebhook(q *request) error {
	return q.proposeEventWebhook(manifest.Secret{}, proposal{
		Title: "Remove the webhook for events", Notice: "The webhook is removed.", Summary: "Events are no longer posted to chat.",
	})
}

func (q *request) proposeEventWebhook(address manifest.Secret, p proposal) error {
	settings, etag, err := q.openClusterSettings()
	if err != nil {
		return err
	}
	settings.Spec.EventWebhook = address
	p.Resource, p.ETag = settings, etag
	p.Next = link("settings")
	return q.propose(p)
}
