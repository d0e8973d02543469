package adminconsole

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// askedSecret is the input for a secret that a rollback asks for.
type askedSecret struct {
	client.SecretQuestion
	Input field
}

// askedSecrets names each input by its resource and field, so that a value can reach no other, even if the list changes meanwhile. The
// number tells apart the parameters that a URL repeats.
func (q *request) askedSecrets(preview wire.ChangeAnswer) (inputs []askedSecret) {
	seen := map[string]int{}
	for _, question := range client.QuestionsOf(preview) {
		seen[question.Name()]++
		f := field{
			q: q, Name: fmt.Sprint("secret:", question.Name(), ":", seen[question.Name()]), Secret: true, Required: question.Required,
			Label: fmt.Sprintf("%s of the %s %s", capitalize(question.Label()), pagesOf(question.Resource.Kind).noun, question.Resource.Name),
		}
		if !question.Required {
			f.Hint = "Enter the earlier value to bring it back, or nothing to keep the present one."
		}
		if question.HasSeveralLines() {
			f.Rows = 4
		}
		inputs = append(inputs, askedSecret{question, f})
	}
	return inputs
}

func (q *request) rollbackRequest() wire.RollbackRequest {
	return wire.RollbackRequest{ChangeTerms: wire.ChangeTerms{Message: q.Value("message")}, SkipMissingSecrets: q.Value("skip") != ""}
}

// rollbackPage asks for confirmation, and for the secrets that the revision has destroyed or replaced.
func rollbackPage(q *request) error {
	id := q.Value("id")
	request := wire.RollbackRequest{SkipMissingSecrets: q.rollbackRequest().SkipMissingSecrets}
	preview, err := q.api.Rollback(q.ctx, id, request, wire.ChangeMode{DryRun: true, Preview: true})
	if err != nil && statusOf(err) < http.StatusInternalServerError { // for example, a later revision has changed the same resource
		return q.done(link("history/show", "id", id), "This revision cannot be rolled back: "+err.Error())
	}
	if err != nil {
		return err
	}
	d := data{"Preview": &preview}
	if !slices.ContainsFunc(preview.Items, wire.ChangedResource.CanRollBack) {
		d["Refusal"] = "no part of the revision can be rolled back"
	}
	if i := slices.IndexFunc(preview.Items, func(r wire.ChangedResource) bool { return r.Forbidden != "" }); i >= 0 {
		d["Refusal"] = preview.Items[i].Forbidden
	}
	if !request.SkipMissingSecrets {
		d["Secrets"] = q.askedSecrets(preview)
		d["CanSkip"] = slices.ContainsFunc(preview.Items, wire.ChangedResource.RequiresSecrets) &&
			slices.ContainsFunc(preview.Items, func(r wire.ChangedResource) bool { return r.CanRollBack() && !r.RequiresSecrets() })
	}
	q.Here = link("history/rollback", "id", id, "skip", q.Value("skip"))
	return q.render("rollback", "Roll back revision "+id, d)
}

func rollBack(q *request) error {
	id := q.Value("id")
	request := q.rollbackRequest()
	preview, err := q.api.Rollback(q.ctx, id, request, wire.ChangeMode{DryRun: true})
	if err != nil {
		return err
	}
	for _, secret := range q.askedSecrets(preview) {
		if value := q.Value(secret.Input.Name); value != "" {
			request.Secrets = append(request.Secrets, secret.Answer(crypto.SecretString(value)))
		} else if secret.Required && !request.SkipMissingSecrets {
			return invalidField(secret.Input.Name, "enter it again, because it is no longer stored.")
		}
	}
	answer, err := q.api.Rollback(q.ctx, id, request, wire.ChangeMode{})
	if err != nil {
		return err
	}
	if answer.Revision == "" {
		return invalid("No part of the revision can be rolled back.")
	}
	var unrestored []string
	for _, item := range answer.Items {
		unrestored = append(unrestored, item.Unrestored()...)
	}
	warnings := slices.Concat(unrestored, q.api.TestGivenSecrets(q.ctx, request.Secrets, answer), answer.WarningsAndNotes())
	return q.done(link("history/show", "id", answer.Revision), "Revision "+id+" is "+answer.RollbackOutcome()+".", warnings...)
}
