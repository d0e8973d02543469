package adminconsole

import (
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
)

// revoke submits a revocation and redirects to its progress page. A user who revokes their own session could not load that page, so the
// request waits for the result instead. So does one by a token's value, which may be the session's, and one for several tokens.
func revoke(q *request) error {
	kind, id := q.Value("kind"), q.Value("id")
	withIssued, isValue := q.Value("withIssued") != "", kind == "token" && tokenref.ContainsToken(id)
	own := (kind == "token" && id == q.Self.Token) || (kind == "user" && id == q.Self.User)
	suspend := q.Value("suspend")
	waits := own || isValue || withIssued
	if isValue {
		q.r.Form.Set("id", "TOKEN") // keep the secret out of the page
	}
	answer, err := q.api.Revoke(q.ctx, wire.RevocationRequest{
		Kind: kind, ID: id, Reason: q.Value("reason"), Wait: waits, WithIssued: withIssued, Suspend: suspend != "",
	})
	if err != nil {
		return err
	}
	// The progress page has no warning, and Origin is empty if the node is too old to report progress.
	if waits || answer.Warning != "" || answer.Settled() || answer.Origin == "" {
		q.Here = q.Back()
		return q.render("revoked", "Revocation", data{"Answer": answer})
	}
	to := link("revocation", "revocation", answer.ID, "origin", answer.Origin, "kind", kind, "id", id, "suspend", suspend, "back", q.Back())
	http.Redirect(q.w, q.r, to, http.StatusSeeOther)
	return nil
}

// revocationPage reloads until every node has confirmed or must have stopped serving. It uses the Refresh header, so it needs no script.
func revocationPage(q *request) error {
	if q.Value("revocation") == "" {
		return invalid("This URL has no revocation id.")
	}
	answer, err := q.api.RevocationProgress(q.ctx, q.Value("revocation"), q.Value("origin"))
	if err != nil {
		return err
	}
	if !answer.Settled() && q.Value("paused") == "" {
		q.w.Header().Set("Refresh", "1")
	}
	return q.render("revoked", "Revocation", data{"Answer": answer, "Following": !answer.Settled()})
}

func admit(q *request) error {
	answer, err := q.api.Admit(q.ctx, wire.AdmissionRequest{Kind: q.Value("kind"), ID: q.Value("id")})
	if err != nil {
		return err
	}
	return q.done(q.Back(), strings.TrimSpace("The block on "+answer.Describe()+" is lifted. "+answer.Effect()))
}
