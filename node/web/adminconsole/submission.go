package adminconsole

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// RecordSubmission has the leader record a step in the submission of a form, for the holder of an admin token.
type RecordSubmission func(ctx context.Context, adminToken crypto.Secret, step once.Step) (once.Reply, error)

// actsOnce reports whether the forms of a POST route have a one-time value.
func (r route) actsOnce() bool { return !r.harmless && !r.repeatable }

// handleOnce calls the route's handler, or says what an earlier submission of the same form has done. A handler that acts must end
// with q.done, or else set q.outcome: otherwise its form can act again.
func (q *request) handleOnce(to route, value string) error {
	guard := once.Guard{Logger: q.console.Logger, Record: func(ctx context.Context, step once.Step) (once.Reply, error) {
		return q.console.RecordSubmission(ctx, q.adminToken, step)
	}}
	var failure error
	reply, err := guard.Do(q.ctx, value, func(ctx context.Context) *once.Outcome {
		q.ctx = ctx
		failure = to.handle(q)
		q.ctx = q.r.Context()
		return q.outcomeAfter(failure)
	})
	switch {
	case errors.Is(err, once.ErrExpired):
		return refuse(http.StatusConflict, "Nothing was done, because this form was opened more than 12 hours ago. "+
			"Check that it is still right, and send it again.")
	case errors.Is(err, once.ErrUnfinished):
		return refuse(http.StatusConflict, "This form was sent before, and that request has not finished. It may still take effect, "+
			"so this one has done nothing. Look at the audit log before you send the form again.")
	case errors.Is(err, once.ErrTooMany):
		return refuse(http.StatusTooManyRequests, "Nothing was done: "+once.ErrTooMany.Error()+". Use another admin token, or the command line.")
	case err != nil:
		return refuse(http.StatusServiceUnavailable, "Nothing was done, because the leader could not record that this form was sent: "+
			err.Error()+". Try again later.")
	case reply.Earlier != nil:
		q.transport.index = strconv.FormatUint(reply.Index, 10)
		return q.showEarlier(to, *reply.Earlier)
	}
	return failure
}

// outcomeAfter returns what a handler has done, or nil if it has only shown a preview or a refusal.
func (q *request) outcomeAfter(failure error) *once.Outcome {
	status, problem := q.status, q.Problem
	if failure != nil {
		status, problem = statusOf(failure), failure.Error()
	}
	if q.outcome == nil && status >= http.StatusInternalServerError {
		return &once.Outcome{Text: "That request failed, but may have taken effect: " + problem, Page: q.Back()}
	}
	return q.outcome
}

// showEarlier answers the second submission of a form.
func (q *request) showEarlier(to route, earlier once.Outcome) error {
	if earlier.TokenID == "" {
		return q.done(within(earlier.Page), "This form was sent twice, and only the first counts. "+earlier.Text)
	}
	q.Here = q.Back()
	replace, err := to.replaceToken(q, earlier.TokenID)
	if err != nil {
		return err
	}
	q.status = http.StatusConflict
	return q.render("issued_before", "This form was already sent", data{"Earlier": earlier, "Replace": replace})
}

// showIssued shows a new token. A second submission of the form gets only its id and label.
func (q *request) showIssued(title, id, label string, d data) error {
	q.outcome = &once.Outcome{TokenID: id, Text: "The first submission has issued a token."}
	if label != "" {
		q.outcome.Text = "The first submission has issued the token “" + label + "”."
	}
	return q.render("issued", title, d)
}

const replaceLabel = "Replace the token"

// replaceByRotating returns the button that replaces a gateway token.
func replaceByRotating(q *request, tokenID string) (action, error) {
	return q.Action("tokens/rotate", replaceLabel, "id", tokenID, "name", q.Value("name"), "overlap", "0s")
}

// replaceByReissuing is for tokens that cannot be rotated. Its button sends the same fields to the same route, whose handler first ends
// the token that the field "replaces" names.
func replaceByReissuing(fields ...string) func(*request, string) (action, error) {
	return func(q *request, tokenID string) (action, error) {
		pairs := []string{"replaces", tokenID}
		for _, name := range fields {
			pairs = append(pairs, name, q.Value(name))
		}
		return q.Action(q.path(), replaceLabel, pairs...)
	}
}
