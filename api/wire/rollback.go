package wire

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// RollbackRequest is the body of a rollback. The history has no secrets, so a dry run lists those that the rollback asks for.
type RollbackRequest struct {
	ChangeTerms
	Secrets []GivenSecret `json:"secrets,omitempty" maxItems:"10000" nullable:"false" doc:"Values for the askedSecrets of a dry run."`
	// A resource that lacks a required secret is skipped, and the rollback can be repeated later for it. Without SkipMissingSecrets, that
	// happens only if the rollback deletes nothing.
	SkipMissingSecrets bool `json:"skipMissingSecrets,omitzero" required:"false" doc:"Go on without secrets, even if that deletes resources."`
}

// GivenSecret is the value of an AskedSecret.
type GivenSecret struct {
	ResourceName
	Field string          `json:"field" maxLength:"2048"`
	Value manifest.Secret `json:"value"`
}

// AskedSecret is a secret of a resource's earlier state, which a rollback can bring back only if it is given again.
type AskedSecret struct {
	Field    string `json:"field" doc:"Such as spec.credential.headers.X-Api-Key."`
	Required bool   `json:"required,omitempty" doc:"The resource cannot come back without it. Otherwise the present value can stay."`
}

// Label names the secret in a sentence.
func (s AskedSecret) Label() string {
	for prefix, noun := range map[string]string{
		"spec.credential.headers.": "header ",
		"spec.credential.query.":   "URL parameter ",
		"spec.url?":                "URL parameter ",
		"spec.credential.path.":    "URL's path segment ",
	} {
		if name, ok := strings.CutPrefix(s.Field, prefix); ok {
			return noun + name
		}
	}
	field := strings.TrimPrefix(strings.TrimPrefix(s.Field, "spec."), "credential.")
	label, ok := map[string]string{
		"header.value":       "key's header",
		"clientSecret":       "client secret",
		"privateKey":         "private key",
		"clientKey":          "client certificate's key",
		"provisioning.token": "SCIM token",
		"approvalWebhook":    "approval webhook's URL",
		"eventWebhook":       "event webhook's URL",
	}[field]
	if !ok {
		return field
	}
	return label
}

// HasSeveralLines reports whether the secret is a key in PEM form, which cannot be entered in one line.
func (s AskedSecret) HasSeveralLines() bool {
	return slices.Contains([]string{"spec.privateKey", "spec.credential.privateKey", "spec.clientKey"}, s.Field)
}

// RequiresSecrets reports whether a rollback cannot bring the resource back with the secrets that it was given.
func (r ChangedResource) RequiresSecrets() bool {
	return slices.ContainsFunc(r.AskedSecrets, func(s AskedSecret) bool { return s.Required })
}

// CanRollBack reports whether the dry run of a rollback changes the resource, or would with the earlier value of a secret.
func (r ChangedResource) CanRollBack() bool {
	return r.Outcome != Unchanged || (len(r.AskedSecrets) > 0 && !r.Skipped)
}

// RollbackOutcome returns a phrase that continues "the revision is". It claims plain success only if everything is as it was.
func (c *ChangeAnswer) RollbackOutcome() string {
	if slices.ContainsFunc(c.Items, func(r ChangedResource) bool { return len(r.NotRestored) > 0 }) {
		return "only partly rolled back"
	}
	return "rolled back"
}

// Unrestored returns a line for each thing that a rollback does not bring back.
func (r ChangedResource) Unrestored() (lines []string) {
	for _, lost := range r.NotRestored {
		lines = append(lines, r.String()+": cannot come back: "+lost)
	}
	return lines
}

// RollbackProspect returns a phrase that continues "a rollback", and says what the rollback of a planned deletion would do.
func (r ChangedResource) RollbackProspect() string {
	if r.RollbackObstacle != "" {
		return "cannot bring it back, because " + r.RollbackObstacle
	}
	text := "brings back its settings"
	var final Losses
	for _, l := range r.Losses.Permanent() {
		if l.Kind == LostStoredSecret {
			text += " if you enter its secrets again"
		} else {
			final = append(final, l)
		}
	}
	if len(final) > 0 {
		text += ", but not " + final.Join(" or ")
	}
	return text
}
