package userpages

import (
	"context"
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// actOnce calls act, which writes the response and returns nil if it has done nothing. If the form was sent before, actOnce calls
// showEarlier instead. again is the path of the form.
//
// Only the forms that store a key or issue a token need this. A second decision or revocation changes nothing. A form that leads to an app
// or an authorization server must work again, because the browser follows only the second response to a double click, and the code in
// the first response is then never redeemed.
func (c *Handler) actOnce(
	w http.ResponseWriter, r *http.Request, v *viewer, again string, act func(*http.Request) *once.Outcome, showEarlier func(once.Outcome),
) {
	guard := once.Guard{Logger: c.log, Record: func(ctx context.Context, step once.Step) (once.Reply, error) {
		return once.Record(ctx, c.store, v.user.ID, step)
	}}
	reply, err := guard.Do(r.Context(), r.PostForm.Get(once.Field), func(ctx context.Context) *once.Outcome { return act(r.WithContext(ctx)) })
	switch {
	case errors.Is(err, once.ErrExpired):
		c.show(w, r, http.StatusConflict, "message", "This form has expired", message{
			Text: "It was opened more than 12 hours ago, so nothing was done.", Again: again,
		})
	case errors.Is(err, once.ErrUnfinished):
		c.show(w, r, http.StatusConflict, "message", alreadySent, message{
			Text: "That request has not finished, and may still take effect. Look at your connections before you start again.", Again: again,
		})
	case errors.Is(err, once.ErrTooMany):
		c.show(w, r, http.StatusTooManyRequests, "message", "Try again tomorrow", message{Text: "Nothing was done: " + err.Error() + "."})
	case err != nil:
		c.fail(w, r, err, again)
	case reply.Earlier != nil:
		showEarlier(*reply.Earlier)
	}
}

const alreadySent = "This form was already sent"
