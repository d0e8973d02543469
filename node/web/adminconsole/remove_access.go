package adminconsole

import (
	"cmp"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (q *request) enteredWithdrawal() (w wire.WithdrawalRequest, isComplete bool) {
	w.Withdrawal = wire.Withdrawal{
		Upstream: q.Value("upstream"), Tool: q.r.Form.Get("tool"), Policy: q.Value("policy"), Rule: q.Value("rule"),
		AllowUnknown: q.Value("unknown") != "", Exception: q.Value("exception") != "",
	}
	w.Holder, isComplete = q.chosenHolder()
	return w, isComplete
}

// removeAccessPage shows the preview of a removal. Without one, it asks whose access is to be removed.
func removeAccessPage(q *request) (err error) {
	w, isComplete := q.enteredWithdrawal()
	kind, name := w.Principal()
	q.Here = link("access/withdraw", "upstream", w.Upstream)
	d, title := data{"Withdrawal": w, "Kind": kind, "Name": name, "Command": removalCommand(w.Withdrawal)}, "Remove access to "+w.Upstream
	if isComplete {
		switch answer, err := q.api.RemoveAccess(q.ctx, w, true); {
		case err == nil:
			d["Answer"] = &answer
			return q.render("withdraw", title, d)
		case statusOf(err) == http.StatusConflict: // that is the answer to a fair question, and no failure
			d["Refusal"] = err.Error()
		default:
			q.report(err)
		}
		q.r.Form.Set("kind", kind)
	}
	d["Recipient"], err = q.recipientForm()
	if err != nil {
		return err
	}
	return q.render("withdraw", title, d)
}

func removalCommand(w wire.Withdrawal) string {
	target := w.Upstream
	if w.Tool != "" {
		target = w.Target()
	}
	flag, name := w.Principal()
	if w.EveryoneAt != "" {
		flag = "everyone-at"
	}
	command := "sallyport access remove " + shellWord(target) + " --" + cmp.Or(flag, "user") + " " + shellWord(cmp.Or(name, "ADDRESS"))
	if w.AllowUnknown {
		command += " --allow-unknown"
	}
	if w.Exception {
		command += " --exception"
	}
	return command
}

func removeAccess(q *request) error {
	w, _ := q.enteredWithdrawal()
	w.Digest, w.Message = q.Value("digest"), q.Value("message")
	if w.Digest == "" {
		return removeAccessPage(q)
	}
	answer, err := q.api.RemoveAccess(q.ctx, w, false)
	if err != nil {
		return err
	}
	return q.accessChanged(link("upstreams/show", "name", w.Upstream), answer)
}
