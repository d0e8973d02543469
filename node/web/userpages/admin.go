package userpages

import (
	"errors"
	"net/http"
	"net/url"
	"regexp"

	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// AddAdminConfirmationPage adds the page on which users confirm an administrator sign-in. Call it before serving requests.
func (c *Handler) AddAdminConfirmationPage(confirmations *admins.Confirmations) {
	c.routes.HandleFunc("GET "+admins.PathConfirm, c.showAdminConfirmation)
	c.addForm(admins.PathConfirm, func(w http.ResponseWriter, r *http.Request) { c.confirmAdmin(w, r, confirmations) })
}

// adminSignIn is the template data of admin.html.
type adminSignIn struct {
	// Redirect is empty in the device flow, where the user types a code.
	Redirect, challenge, state string
	Local                      bool
	Path, Other                string
	Viewer                     *viewer
	Confirmation               admins.Confirmation
	Typed                      string
	Mistyped                   bool
}

const adminTitle = "Sign in as an administrator?"

var (
	loopbackCallback = regexp.MustCompile(`^http://(127\.0\.0\.1|\[::1\]):[0-9]{1,5}/callback$`)
	randomParameter  = regexp.MustCompile(`^[A-Za-z0-9_-]{16,128}$`)
)

// readAdminSignIn validates the request, and checks that the user is an administrator. If it returns nil, it has written the response.
func (c *Handler) readAdminSignIn(w http.ResponseWriter, r *http.Request) *adminSignIn {
	query := r.URL.Query()
	s := &adminSignIn{Redirect: query.Get("redirect"), challenge: query.Get("challenge"), state: query.Get("state"), Path: admins.PathConfirm}
	if len(query) > 0 {
		s.Local = loopbackCallback.MatchString(s.Redirect)
		ours := s.Local || s.Redirect == c.publicURL()+admins.PathConsoleCallback
		if !ours || !randomParameter.MatchString(s.challenge) || !randomParameter.MatchString(s.state) {
			c.fail(w, r, &Error{Kind: Return, Err: errors.New("sign in an administrator: the link is incomplete or redirects to another site")}, "")
			return nil
		}
		s.Path += "?" + url.Values{"redirect": {s.Redirect}, "challenge": {s.challenge}, "state": {s.state}}.Encode()
	}
	view := c.store.Read() // read the state first, so that a revocation during the session lookup has a later Raft index and applies
	s.Viewer, s.Other = c.viewerOf(r), PathLogin+"?as=other&return="+escape(s.Path)
	if s.Viewer == nil || !admins.IsRecentSession(view, s.Viewer.session, c.now()) {
		if r.Method == http.MethodPost {
			c.fail(w, r, &Error{Kind: Expired, Err: errors.New("sign in an administrator: the session is not recent")}, s.Path)
		} else {
			http.Redirect(w, r, PathLogin+"?return="+escape(s.Path), http.StatusSeeOther)
		}
		return nil
	}
	role, err := admins.SignInRole(view, s.Viewer.user.ID, c.now())
	if err != nil {
		c.log.Info("a user without an admin role tried to sign in as an administrator", "error", err)
		c.show(w, r, http.StatusForbidden, "message", "You are not an administrator", message{Text: err.Error() + ".", Other: s.Other})
		return nil
	}
	s.Confirmation = admins.Confirmation{
		User: s.Viewer.user.ID, Session: s.Viewer.session.Provider, SignIn: s.Viewer.session.ID, Role: role, Index: view.Index(), Time: c.now(),
		Teams: admins.TeamsOf(view, s.Viewer.user.ID, c.now()),
	}
	return s
}

func (c *Handler) showAdminConfirmation(w http.ResponseWriter, r *http.Request) {
	if s := c.readAdminSignIn(w, r); s != nil {
		c.show(w, r, http.StatusOK, "admin", adminTitle, s)
	}
}

func (c *Handler) confirmAdmin(w http.ResponseWriter, r *http.Request, confirmations *admins.Confirmations) {
	s := c.readAdminSignIn(w, r)
	if s == nil {
		return
	}
	if !c.checkForm(w, r, s.Viewer) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, s.Path)
		return
	}
	answer := url.Values{"state": {s.state}, "iss": {c.publicURL()}}
	switch approved := r.PostForm.Get("do") == "approve"; {
	case s.Redirect == "" && approved:
		c.confirmDevice(w, r, s, confirmations)
	case s.Redirect == "":
		c.show(w, r, http.StatusOK, "message", "The sign-in is cancelled", message{Text: "You can close this page."})
	case approved:
		code, err := confirmations.ForRedirect(s.challenge, s.Confirmation)
		if err != nil {
			c.fail(w, r, &Error{Kind: Busy, Err: err}, s.Path)
			return
		}
		answer.Set("code", code.ExposeString())
		c.redirectToClient(w, r, s.Redirect+"?"+answer.Encode(), "The sign-in is confirmed.", true)
	default:
		answer.Set("error", "access_denied")
		c.redirectToClient(w, r, s.Redirect+"?"+answer.Encode(), "The sign-in is cancelled.", true)
	}
}

// confirmDevice approves a device code. It accepts the code only from the form, because a link could come from an attacker.
func (c *Handler) confirmDevice(w http.ResponseWriter, r *http.Request, s *adminSignIn, confirmations *admins.Confirmations) {
	s.Typed = r.PostForm.Get("code")
	code, ok := admins.ParseUserCode(s.Typed)
	s.Mistyped = !ok
	if s.Mistyped {
		c.show(w, r, http.StatusUnprocessableEntity, "admin", adminTitle, s)
		return
	}
	if err := confirmations.ForDevice(code, s.Confirmation); err != nil {
		c.fail(w, r, &Error{Kind: Busy, Err: err}, s.Path)
		return
	}
	c.show(w, r, http.StatusOK, "message", "The sign-in is confirmed", message{Text: "Return to your terminal or console within two minutes."})
}
